"""What decides, besides the comparison and the commit, whether the work of a node counts."""
