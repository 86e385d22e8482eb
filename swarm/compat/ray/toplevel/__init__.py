"""A folder for `sys.path`, in which child processes find the adapter as ``ray``."""
