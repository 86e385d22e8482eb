"""The files of a graph's steps: what each has changed and used, and whether the edges account for that."""
