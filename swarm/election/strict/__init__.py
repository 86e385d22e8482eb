"""The election of a strict mesh, in which only a majority of committed voters dispatches."""
