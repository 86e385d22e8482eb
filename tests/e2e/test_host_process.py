"""Using swarm leaves the state of Python and of other libraries in the program as it was."""

import sys

import pytest

from tests.mesh_processes import agreed_leader, finished_well, free_port, new_invitation, wait_for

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

CACHES = ("__slotnames__", "__doc__")  # Python fills them in at their first use

def state():
    return {
        "registry": cloudpickle.list_registry_pickle_by_value(),
        "pickle of a local class": cloudpickle.dumps(Row),
        "reducers": dict(cloudpickle.Pickler.dispatch_table),
        "class": {name: value for name, value in vars(Row).items() if name not in CACHES},
        "aliases": [name for name in sys.modules if name.startswith("math.")],
        "environment": dict(os.environ),
        "places": (os.getcwd(), list(sys.path)),
        "signals": [signal.getsignal(number) for number in range(1, signal.NSIG)],
        "hooks": (sys.excepthook, threading.excepthook, sys.stdout, sys.stderr, dict(vars(builtins))),
        "limits": (sys.getrecursionlimit(), sys.getswitchinterval(), socket.getdefaulttimeout()),
        "files": resource.getrlimit(resource.RLIMIT_NOFILE),
        "collector": (gc.isenabled(), gc.get_threshold(), gc.get_freeze_count()),
        "logging": (logging.root.level, list(logging.root.handlers), logging.root.manager.disable),
        "records": list(records),
        "blocked signals": (signal.pthread_sigmask(signal.SIG_BLOCK, []), signal.set_wakeup_fd(-1)),
        "warnings": list(warnings.filters),
        "random": (random.getstate(), pickle.dumps(numpy.random.get_state())),
        "start method": multiprocessing.get_start_method(allow_none=True),
    }

class Own:
    pass

def draw_around_a_session():
    import swarm
    random.seed(1)
    filters = list(warnings.filters)
    with swarm.connect() as inner:
        assert inner.submit(abs, -1).result() == 1
    return random.random(), warnings.filters == filters

records = []
logging.basicConfig(level=logging.DEBUG)
logging.root.handlers[0].addFilter(records.append)
before = state()
import swarm
with swarm.connect(home=sys.argv[1]) as mesh:
    assert mesh.submit(lambda row: Row(row.number + 1), Row(1)).result() == Row(2)
    assert type(pickle.loads(mesh.submit(lambda: cloudpickle.dumps(Own())).result())) is Own
    assert mesh.submit(draw_around_a_session).result() == (random.Random(1).random(), True)
    os.kill(int(sys.argv[2]), signal.SIGKILL)
    assert mesh.gather(mesh.map(abs, [-1, -2])) == [1, 2]
    with swarm.local(nodes=1, cores=1) as local:
        assert local.submit(abs, -3).result() == 3
        during = state()
print([(name, value) for one in (during, state()) for name, value in one.items() if value != before[name]])
print(joblib.Parallel(2)(joblib.delayed(locked)(number) for number in range(2)))
"""


@pytest.mark.slow
def test_nothing_changes_in_a_failover_and_loky_works_afterwards(host, tmp_path):
    (tmp_path / "project.py").write_text(MODULE)
    (tmp_path / "script.py").write_text(SCRIPT)
    ports = [free_port() for _ in range(3)]
    invitation = new_invitation(addresses=[("127.0.0.1", port) for port in ports])
    options = ["--no-multicast", "--listen", "127.0.0.1", "--preset", "local", "--cores", "1"]
    nodes = [host.node(f"n{port}", *options, "--port", str(port)) for port in ports]
    for node in nodes:
        node.join(invitation)
    leading = wait_for(lambda: agreed_leader(nodes))
    [leader] = [node for node in nodes if node.name == leading]
    words = [str(tmp_path / "script.py"), str(leader.home.root), str(leader.pid)]
    assert finished_well(host.spawn(sys.executable, *words)) == "[]\n[0, 1]\n"
