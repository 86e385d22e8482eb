"""``python -m swarm.cli.rain``: the ``rain`` command."""

from swarm.cli.rain.command import main

if __name__ == "__main__":
    main()
