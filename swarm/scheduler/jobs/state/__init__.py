"""The state of a `Job`, in one small class for each concern."""
