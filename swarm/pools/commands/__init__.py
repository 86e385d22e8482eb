"""The commands of make and like drivers, as the calls of a pool."""
