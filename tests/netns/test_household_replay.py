"""An overnight sweep loses its script's board for good, and then all power, while the laptop is off."""

import json

from tests.mesh_processes import finished_well, wait_for
from tests.netns.household import Household, needs_household

pytestmark = needs_household()

SWEEP = """
    import collections, csv, dataclasses, enum, json, logging, math, os, random, re, sys, time
    from multiprocessing import Pool
    from pathlib import Path

    class Kind(enum.Enum):
        NARROW, WIDE = 1, 3

    @dataclasses.dataclass(frozen=True)
    class Trial:
        seed: int
        kind: Kind = Kind.WIDE

    Result = collections.namedtuple("Result", "score seed token")
    OUT, TAGS = Path(__file__).resolve().parent / "out", {"a", "b", "c"}

    def run(trial):
        random.seed(trial.seed)
        time.sleep(0.05 * ("SWARM_POOL" in os.environ))
        score = json.loads(Path("centre.json").read_text()) + trial.kind.value * random.random() * len(TAGS)
        OUT.mkdir(exist_ok=True)
        (OUT / f"{trial.seed}.bin").write_bytes(random.randbytes(10_000))
        with open("rows.csv", "a", newline="") as file:
            csv.writer(file).writerow([trial.seed, score])
        return Result(score, trial.seed, os.urandom(6).hex())

    def note(result):  # for the test: what this board has got, and a halt where the next fault is due
        if os.path.exists(halt := sys.argv[1].format(home=re.split("/.local|/n./env", sys.prefix)[0])):
            with open(halt + ".log", "a") as file:
                print(result.seed, result.token, file=file)
            while Path(halt).read_text() == str(result.seed):
                time.sleep(0.1)
        return result

    if __name__ == "__main__":
        logging.basicConfig(level=logging.INFO)
        centre = 0.0
        for first in (0, 100):
            with Pool() as pool:
                for start in (first, first + 50):
                    Path("centre.json").write_text(json.dumps(centre))
                    trials = [Trial(seed) for seed in range(start, start + 50)]
                    size = sys.version_info.minor - 8  # as on boards with other numbers of cores
                    centre, seed, _ = max(map(note, pool.imap(run, trials, size)))
                    print(start, seed, centre)
"""


def files_in(folder):
    rows = sorted((folder / "rows.csv").read_text().splitlines())
    return rows, {path.name: path.read_bytes() for path in [*folder.glob("out/*"), folder / "centre.json"]}


def test_a_sweep_repeats_no_recorded_call_and_every_row_stands_once():
    with Household("--cores=1", pythons=("3.11", "3.13", "3.15"), packages=()) as house:
        house.start()
        house.write("local/sweep.py", SWEEP)
        house.write("mesh/sweep.py", SWEEP)
        expected, _ = house.sh("cd local; python sweep.py none")

        def halt_at(seed):
            for board in house:
                (board.host.folder / "halt").write_text(str(seed))
                (board.host.folder / "halt.log").write_text("")
                (board.host.folder / "halt.log").chmod(0o666)

        def reached(seed):
            def look():
                for board in house:
                    lines = (board.host.folder / "halt.log").read_text().splitlines()
                    if len(lines) > seed:
                        return board, [line.split()[1] for line in lines]
                return None

            return wait_for(look, 300.0, f"call {seed}")

        halt_at(66)
        options = "--spread --detach --json --allow-missing"  # the log stays on each board
        job = json.loads(house.sh(f"cd mesh; swarm submit {options} sweep.py -- {{home}}/halt")[0])
        house.lab.unplug(house.client)
        lost, first = reached(66)
        others = [board for board in house if board is not lost]
        wait_for_records(others[0], job["job"], first)
        house.power_off(lost)
        halt_at(133)
        _, second = reached(133)
        wait_for_records(others[0], job["job"], second)
        for board in others:
            house.power_off(board)
        halt_at(None)
        for board in others:
            house.power_on(board)
        _, third = reached(199)
        house.lab.plug(house.client)
        output, errors = house.sh(f"cd mesh; swarm attach {job['job']} --save saved")
        assert (second[:67], third[:134]) == (first, second), errors
        assert output == expected, errors
        (rows,) = (house.work / "mesh").rglob("rows.csv")
        assert files_in(rows.parent) == files_in(house.work / "local")
        assert len(files_in(rows.parent)[0]) == 200


RECORDED = """
import sys, time, swarm
from swarm.client.management.journal import Journal
with swarm.connect() as mesh:
    stream = b""
    while not all(token.encode() in stream for token in sys.argv[2:]):
        time.sleep(0.5)
        stream = b"".join(segment for one in Journal(mesh, sys.argv[1]).earlier() for segment in one)
"""


def wait_for_records(board, job, tokens):
    """Wait until the mesh has some results. Those of the last seconds may be repeated."""
    finished_well(board.host.spawn(board.host.python, "-c", RECORDED, job, *tokens), 120.0)


GRAPH = """
    import dataclasses, os, sys, networkx, swarm, helper
    from pathlib import Path

    @dataclasses.dataclass
    class Part:
        name: str
        tags: frozenset = frozenset("abc")

    def load(part):
        return helper.scale(int(Path(__file__).with_name(part.name).read_text())), os.urandom(6).hex()

    def total(*parts):
        return sum(value for value, _ in parts) + 0, [token for _, token in parts]

    graph = networkx.DiGraph([("a", "total"), ("b", "total")])
    graph.add_node("total", task=total)
    for name in "ab":
        graph.add_node(name, task=swarm.task(load, Part(name)))
    with swarm.connect() as mesh:
        value, tokens = mesh.run_graph(graph).result()
    print(os.environ["SWARM_JOB"], os.environ["SWARM_NODE"], sys.version_info.minor, value, *tokens)
"""


def test_an_update_reuses_a_graph_although_its_script_runs_on_another_python():
    with Household("--cores=1", pythons=("3.11", "3.13"), packages=()) as house:
        house.start()
        for name, text in {
            "dag.py": GRAPH,
            "helper.py": "def scale(n): return 2 * n",
            "a": "1",
            "b": "2",
        }.items():
            house.write(name, text)
        job, node, minor, value, *tokens = house.sh("swarm submit dag.py")[0].split()
        assert value == "6"
        house.power_off(next(board for board in house if board.name == node))
        house.write("dag.py", GRAPH.replace("+ 0", "+ 1"))
        output, errors = house.sh(f"swarm retry --update {job}")
        _, other_node, other_minor, *result = output.split()
        assert (other_node != node, other_minor != minor, result) == (True, True, ["7", *tokens]), errors
