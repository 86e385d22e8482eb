"""Runs CPython's tests of a pool: `swarm python cpython_pools.py pool`, or `executor`."""

import importlib
import importlib.util
import sys
import unittest

CANNOT_APPLY = {
    "test_pool_worker_lifetime": "reads the pids in the private `_pool`; ours are replaced on the nodes",
}
"""With `--remote`: by the name of the test, with the reason."""


def cases(suite):
    if suite == "pool":
        found = {"__name__": __name__}
        importlib.import_module("test._test_multiprocessing").install_tests_in_module_dict(found, "fork")
        globals().update(found)
        return [kind for name, kind in found.items() if name.startswith("WithProcessesTestPool")]
    parts = ("as_completed", "deadlock", "init", "process_pool", "shutdown", "wait")
    modules = [importlib.import_module("test.test_concurrent_futures")]
    if hasattr(modules[0], "__path__"):  # early releases of 3.11 have one module
        modules = [importlib.import_module(f"test.test_concurrent_futures.test_{part}") for part in parts]
    for module in modules:  # its search for leaked threads stores them in unittest, which keeps pools local
        vars(module).pop("setUpModule", None)
    # After each test, this only warns of the session's threads, but first collects garbage for seconds.
    importlib.import_module("test.support.threading_helper").threading_cleanup = lambda *_: None
    found = {name: kind for module in modules for name, kind in vars(module).items()}
    forked = [name for name in found if name.startswith("ProcessPoolFork") and "Forkserver" not in name]
    return [found[name] for name in forked if issubclass(found[name], unittest.TestCase)]


if __name__ == "__main__":
    needed = "test._test_multiprocessing" if sys.argv[1] == "pool" else "test.test_concurrent_futures"
    if not (importlib.util.find_spec("test") and importlib.util.find_spec(needed)):
        sys.exit(77)
    left_out = CANNOT_APPLY if "--remote" in sys.argv else {}
    names = unittest.defaultTestLoader.getTestCaseNames
    tests = [kind(name) for kind in cases(sys.argv[1]) for name in names(kind) if name not in left_out]
    sys.exit(not unittest.TextTestRunner(verbosity=2).run(unittest.TestSuite(tests)).wasSuccessful())
