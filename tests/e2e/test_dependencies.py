"""Each dependency in everyday use; `make lowest` runs this with the lowest versions that are allowed."""

import json

import networkx as nx
import pytest

from tests.mesh_processes import Host, finished, finished_json, finished_well

PROGRAM = """
import dataclasses, json, dask, joblib, networkx, swarm, swarm.compat.dask, swarm.compat.joblib

@dataclasses.dataclass
class Box:
    size: int

    def double(self):
        return 2 * self.size

with swarm.local(nodes=2) as mesh:
    graph = networkx.DiGraph([("make", "measure")])
    graph.nodes["make"]["task"] = swarm.task(bytes, 3_000_000)
    graph.nodes["measure"]["task"] = swarm.task(len, swarm.result_of("make"))
    found = [mesh.run_graph(graph).results()["measure"], mesh.submit(Box, 1).result().size]
    found.append(mesh.actor(Box, 2).double().result())
    found.append(dask.delayed(Box)(3).double().compute(scheduler=swarm.compat.dask.get))
    swarm.compat.joblib.register()
    with joblib.parallel_config(backend="swarm"):
        found += joblib.Parallel(n_jobs=2)(joblib.delayed(abs)(n) for n in (-7, -8))
print(json.dumps(found))
"""


@pytest.fixture
def host():
    made = Host()
    yield made
    made.close()


@pytest.mark.parametrize("module", ["swarm", "sims"])
def test_wrong_usage_is_no_traceback(host, module):
    for words in ([], ["nosuchcommand"]):
        code, out, error = finished(host.spawn(host.python, "-m", module, *words))
        assert code == 2
        assert "Traceback" not in error
        assert (words[0] if words else "Usage") in out + error


@pytest.mark.gate
def test_the_simulator_reads_what_networkx_writes(host):
    document = nx.node_link_data(nx.path_graph(["a", "b"]), edges="edges")
    (host.folder / "hosts.json").write_text(json.dumps(document))
    scenario = host.folder / "run.toml"
    scenario.write_text('[network]\ngraph = "hosts.json"\n[time]\nseconds = 3\n')
    assert finished_well(host.swarm("sim", "run", str(scenario)))


@pytest.mark.gate
def test_graphs_classes_actors_dask_and_joblib(host):
    script = host.folder / "program.py"
    script.write_text(PROGRAM)
    assert finished_json(host.spawn(host.python, str(script))) == [3_000_000, 1, 4, 6, 7, 8]
