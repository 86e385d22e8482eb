"""Runs cells in a real Jupyter kernel. As a script, it reads them from a file and prints their outcomes."""

from __future__ import annotations

import contextlib
import json
import sys
import textwrap
from pathlib import Path


@contextlib.contextmanager
def kernel(**options):
    """Give a function that runs a cell, and interrupts it once it has printed the text `until`."""
    from jupyter_client.manager import start_new_kernel

    manager, client = start_new_kernel(startup_timeout=200, **options)

    def run(cell, until=None):
        seen = {"stdout": "", "stderr": "", "displays": [], "error": ""}

        def take(message):
            nonlocal until
            kind, content = message["msg_type"], message["content"]
            if kind == "stream":
                seen[content["name"]] += content["text"]
            elif kind.endswith("display_data"):
                seen["displays"].append(content["data"]["text/plain"])
            elif kind == "error":
                seen["error"] = f"{content['ename']}: {content['evalue']}"
            if until and until in seen["stdout"]:
                until = manager.interrupt_kernel()

        client.execute_interactive(textwrap.dedent(cell), output_hook=take, timeout=350, stop_on_error=False)
        return seen

    try:
        yield run
    finally:
        client.stop_channels()
        manager.shutdown_kernel()


if __name__ == "__main__":
    with kernel(stdout=sys.stderr) as run_cell:
        print(json.dumps(list(map(run_cell, Path(sys.argv[1]).read_text().split("# cell")))))
