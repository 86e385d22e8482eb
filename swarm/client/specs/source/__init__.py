"""Python source that is sent to the nodes: its imports, its syntax, and the script for `-m`."""
