"""Suppressing swarm's own warnings leaves those of the program alone."""

import ast
import warnings
from concurrent.futures import ThreadPoolExecutor

from swarm.thread_warnings import suppress_warnings


def test_other_threads_keep_their_warnings_and_filters():
    with warnings.catch_warnings(record=True, action="default") as shown, ThreadPoolExecutor(1) as program:
        before = list(warnings.filters)
        for _ in range(2):
            with suppress_warnings():
                ast.parse(r"'\d'")
                program.submit(warnings.warn, "shown once").result()
        with suppress_warnings():
            program.submit(warnings.simplefilter, "error", BytesWarning).result()
        assert warnings.filters == [("error", None, BytesWarning, None, 0), *before]
    assert [str(one.message) for one in shown] == ["shown once"]
