"""What finished work has used of its node, so that a retry can tell whether it still counts."""
