"""The node's side of its executors: starts, feeds, watches and kills them."""
