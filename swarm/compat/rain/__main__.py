"""``python -m swarm.compat.rain``: the ``rain`` command."""

from swarm.compat.rain.cluster.cli import main

if __name__ == "__main__":
    main()
