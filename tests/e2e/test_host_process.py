"""Using swarm leaves the state of Python and of other libraries in the program as it was."""

import sys

import pytest

from tests.mesh_processes import finished_well

MODULE = """
import dataclasses, threading
lock = threading.Lock()
def locked(number):
    with lock:
        return number
@dataclasses.dataclass
class Row:
    number: int
"""
SCRIPT = """
import builtins, copy, copyreg, gc, logging, multiprocessing, os, pickle, random, resource, signal, socket
import sys, threading, warnings
import cloudpickle, joblib, numpy
sys.path.insert(0, os.path.dirname(__file__))
from project import Row, locked

def state():
    return {
        "registry": cloudpickle.list_registry_pickle_by_value(),
        "pickle of a local class": cloudpickle.dumps(Row),
        "reducers": dict(cloudpickle.Pickler.dispatch_table),
        "class": {name: value for name, value in vars(Row).items() if name != "__slotnames__"},
        "aliases": [name for name in sys.modules if name.startswith("math.")],
        "environment": dict(os.environ),
        "places": (os.getcwd(), list(sys.path)),
        "signals": [signal.getsignal(number) for number in range(1, signal.NSIG)],
        "hooks": (sys.excepthook, threading.excepthook, sys.stdout, sys.stderr, dict(vars(builtins))),
        "limits": (sys.getrecursionlimit(), sys.getswitchinterval(), socket.getdefaulttimeout()),
        "files": resource.getrlimit(resource.RLIMIT_NOFILE),
        "collector": (gc.isenabled(), gc.get_threshold(), gc.get_freeze_count()),
        "logging": (logging.root.level, list(logging.root.handlers)),
        "warnings": list(warnings.filters),
        "random": (random.getstate(), numpy.random.get_state()[1].tolist()),
        "start method": multiprocessing.get_start_method(allow_none=True),
    }

class Own:
    pass

before = state()
import swarm
with swarm.local(nodes=1, cores=1) as mesh:
    assert mesh.submit(lambda row: Row(row.number + 1), Row(1)).result() == Row(2)
    assert type(pickle.loads(mesh.submit(lambda: cloudpickle.dumps(Own())).result())) is Own
    print([name for name, value in state().items() if value != before[name]])
print(joblib.Parallel(2)(joblib.delayed(locked)(number) for number in range(2)))
"""


@pytest.mark.slow
def test_nothing_changes_and_loky_works_afterwards(host, tmp_path):
    (tmp_path / "project.py").write_text(MODULE)
    (tmp_path / "script.py").write_text(SCRIPT)
    assert finished_well(host.spawn(sys.executable, str(tmp_path / "script.py"))) == "[]\n[0, 1]\n"
