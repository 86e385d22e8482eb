"""The command `swarm`, also as ``python -m swarm``."""

import sys


def main() -> None:
    """Run the command line. `swarm python` without options starts its program before click is loaded."""
    words = sys.argv[2:]
    if sys.argv[1:2] == ["python"] and words and (words[0] in ("-m", "-c") or words[0][:1] != "-"):
        from swarm.cli.tools.launcher import launch
        from swarm.client.project.quick_look import may_have_options_here

        try:
            if not may_have_options_here():
                sys.exit(launch(words, {}, {}))
        except Exception:  # noqa: BLE001, S110 - nothing has started; the full command explains the error
            pass
    from swarm.cli.main import main as run_command

    run_command()


if __name__ == "__main__":
    main()
