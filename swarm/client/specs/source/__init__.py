"""Python source that is sent to the nodes: its files, its imports and its syntax."""
