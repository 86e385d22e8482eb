"""The pure execution core of a node: attempts, slots and dispatch to executors."""
