"""Replaces itself by the adapter when it is imported as ``ray``."""

from swarm.compat.ray.alias import install

if __name__ == "ray":
    install()
