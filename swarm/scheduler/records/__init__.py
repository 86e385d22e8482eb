"""Job records: the facts that each node stores, and their replicated write."""
