"""Planning a job ahead: which node runs which task, and when its inputs travel."""
