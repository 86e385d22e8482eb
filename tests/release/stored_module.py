"""A module that nodes do not have, so that it is stored by value with the jobs of `stored_jobs`."""

import enum


class Colour(enum.Enum):
    RED = "red"


def double(n):
    return 2 * n
