"""What a new leader rebuilds from the reports of nodes."""
