"""Process pools that run on this computer, with nodes as additional workers."""
