"""What traced work has done on its node, and whether that means the same at home."""
