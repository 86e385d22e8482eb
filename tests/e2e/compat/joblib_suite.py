"""joblib's own tests of `Parallel`, from the installed package, with a mesh as their backend.

Each test function runs unless `NOT_APPLICABLE` says why not. Its backend parameters become "swarm"; one that
has none gets "swarm" as the default backend.
"""

from __future__ import annotations

import functools
import inspect

import joblib
import pytest
from joblib.test import test_parallel

import swarm
from swarm.compat.joblib import register

NOT_APPLICABLE = {
    "names another backend in its body, or brings its own": """
        effective_n_jobs_None nested_parallel_warnings nested_loop_with_exception_with_loky
        mutate_input_with_threads parallel_pickling parallel_byteorder_corruption batching_auto_threading
        overwrite_default_backend backend_no_multiprocessing parameterized_backend_context_manager
        directly_parameterized_backend_context_manager retrieval_context default_mp_context
        parallel_return_order_with_return_as_generator_parameter backend_hinting_and_constraints
        backend_hinting_and_constraints_with_custom_backends dask_backend_when_dask_not_installed
        zero_worker_backend""",
    "uses no backend": "cpu_count invalid_backend register_parallel_backend",
    "starts a script that has no mesh and has not registered the backend": """
        parallel_with_interactively_defined_functions parallel_with_unpicklable_functions_in_args
        parallel_with_interactively_defined_functions_loky
        parallel_with_interactively_defined_bound_method_loky""",
    "inspects the local pool of worker processes": "error_capture loky_reuse_workers",
    "needs memory-mapped local files": "auto_memmap_on_arrays_from_generator memmapping_leaks",
    "needs child processes, which share the key of a multiprocessing.Manager": "dispatch_multiprocessing",
    "needs loky's thread limits; on a mesh the cores of a task set them": """
        parallel_thread_limit threadpool_limitation_in_child_loky threadpool_limitation_in_child_context
        threadpool_limitation_in_child_override""",
    "needs the initializer of a process pool": """
        initializer_context initializer_parallel initializer_reused initializer_not_reused""",
    "expects the class SequentialBackend for n_jobs=1": "warning_about_timeout_not_supported_by_backend",
    "needs a worker of its own for each Parallel, beyond the slots": "multiple_generator_call_separated_gc",
}
LEFT_OUT = {f"test_{name}" for names in NOT_APPLICABLE.values() for name in names.split()}

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings("default"),
]


@pytest.fixture(scope="module", autouse=True)
def _mesh():
    register()
    with swarm.local(nodes=1, cores=2):
        yield


def on_a_mesh(test):
    """Return one of joblib's tests with "swarm" in the place of the other backends."""
    has_backend = any(name.endswith("backend") for name in inspect.signature(test).parameters)

    @functools.wraps(test)
    def adapted(**arguments):
        with pytest.MonkeyPatch.context() as patch:
            if not has_backend:
                patch.setattr(joblib.parallel, "DEFAULT_BACKEND", "swarm")
            test(**arguments)

    adapted.pytestmark = []
    for mark in getattr(test, "pytestmark", []):
        if mark.name == "parametrize" and mark.args[0].endswith("backend"):
            adapted = pytest.mark.parametrize(mark.args[0], ["swarm"])(adapted)
        elif mark.name in ("parametrize", "skipif"):
            adapted.pytestmark.append(mark)
    return adapted


UPSTREAM = {name: test for name, test in vars(test_parallel).items() if name.startswith("test_")}
globals().update({name: on_a_mesh(test) for name, test in UPSTREAM.items() if name not in LEFT_OUT})


def test_only_tests_that_exist_are_left_out():
    assert UPSTREAM.keys() >= LEFT_OUT
