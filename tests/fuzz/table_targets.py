"""Tables, lists and graphs that users write, or export from other programs."""

import contextlib
import importlib.util
import io
import json
import types

import click

from sims import load_graph
from sims.scenario.churn import read_churn
from sims.workload.arrivals import read_arrivals
from swarm.cli.rain.start import read_hosts
from swarm.cli.submit import map_tables
from swarm.cli.submit.map_items import Item
from swarm.compat.spark.csv_rows import Csv
from swarm.compat.spark.json_rows import Json
from swarm.core.errors import ConfigError, GraphError
from swarm.datasets import Block, DatasetError
from swarm.exec.placeholders import template as map_template
from swarm.pregel import PregelError, edge_lists
from swarm.pregel.columns import Reading
from swarm.tools import mpi_request
from tests.fuzz.mutation import JSON
from tests.fuzz.target import reader, saved
from tests.unit.sims.workload.test_wfformat import NEW, OLD


def _block(data):
    return Block("/table", 0, len(data), saved(data), len(data))


def _edges(data):
    block = _block(data)
    for path, form in edge_lists.survey(Reading(2, weight="weight"), block):
        for piece in edge_lists.read({path: form}, int if form[1].has_numbers else str, block):
            if not piece.sources:  # the millions of vertices that a matrix may declare
                break


def _spark(kind, **options):
    def read(data):
        block, form = _block(data), kind(options, b"")
        blocks = types.SimpleNamespace(partition_count=1, run=lambda work, *_, **__: [work(0, iter([block]))])
        schema = form.infer(blocks)
        if importlib.util.find_spec("pyspark"):  # rows are its objects
            list(form.rows(schema, block))

    return read


def _named(data):
    file = io.BytesIO(data)
    file.name = "table"
    return io.BufferedReader(file)


def _lines(data):
    with contextlib.redirect_stderr(io.StringIO()):  # it reports blank lines
        map_tables.read_lines(_named(data))


def _shell_script(data):
    command = ["sh", "-c", data.decode(errors="replace").replace("\0", "")]  # no argument has NUL
    map_template.check_syntax(command)
    template = map_template.Template(command)
    for text in ("plain", "a b'\"$c.txt"):
        template.word_at(2, (Item(text),), 1)


TABLES = [b'name,size\r\n"a, ""b""",1\n\nc,2\n', b"sep=;\na;b\n1,5;2\n", "a\tb\né\t2\n".encode("utf-16")]
SCRIPTS = [
    b"""cat {} "{.}" '{/}' | wc -l > out/{#}; echo $(basename "{}") `ls {}` ${x:-{}} # {}""",
    b"cat <<EOF\n{}\nEOF\ncase {} in a) echo $(( {#} + 1 ));; esac; cat <<-'E'\n\t{1}\nE\n",
]
EDGES = [
    b"# Undirected graph\n1 2 0.5\n2 3 4 # last\n",
    b'Source;Target;Type;Weight\n"a b";c;Directed;0,5\nc;d;Directed;2\n',
    b"1 2 {'weight': np.float64(0.5)}\n2 3 {}\n",
    ",from,to,km\n0,1,2,3\n1,2,3,4\n".encode("utf-16"),
]
MATRICES = [
    b"%%MatrixMarket matrix coordinate real symmetric\n% note\n3 3 2\n2 1 0.5\n3 2 4\n",
    b"%%MatrixMarket matrix array integer skew-symmetric\n2 2\n7\n",
]
CHURN = [b'May,,\nevent,host,time_s\ncrash,"n1",1.5\n# x\nup,n1,4\n', b"host;start;end\nn1;0;2,5\nn1;4;\n"]
SPARK_CSV = b'a,b,c,d\n1,"x\\"y",2024-01-02 03:04:05,true\n2.5e3,,2024-02-03,false\n99999999999999999999,z\n'
SPARK_JSON = b'[{"a": 1, "b": [1.5, null], "c": {"d": "x"}}, {"a": 99999999999999999999, "c": true}]'
OF_MAP, OF_GRAPHS = (ConfigError, click.UsageError), (PregelError, DatasetError)

TABLE_TARGETS = [
    reader("map-lines", _lines, [*TABLES, b"a\0b\0"], OF_MAP),
    reader("map-csv", lambda data: map_tables.read_table(_named(data), None, True, True), TABLES, OF_MAP),
    reader(
        "map-columns", lambda data: map_tables.read_table(_named(data), r"\t", False, False), TABLES, OF_MAP
    ),
    reader("map-script", _shell_script, SCRIPTS, OF_MAP),
    reader(
        "mpi-hosts",
        lambda data: mpi_request.parse(["--hostfile", str(saved(data)), "true"], {}),
        [b"pi0 slots=2 max_slots = 4\n# off\npi@pi1:2\n"],
    ),
    reader("rain-hosts", lambda data: read_hosts(saved(data)), [b"pi@pi0 # attic\npi1\n"]),
    reader("edge-list", _edges, EDGES, OF_GRAPHS),
    reader("matrix-market", _edges, MATRICES, OF_GRAPHS),
    reader(
        "wfcommons",
        lambda data: load_graph(saved(data, "flow.json")),
        [json.dumps(document).encode() for document in (OLD, NEW)],
        (ConfigError, GraphError),
        JSON,
    ),
    reader("churn-trace", lambda data: read_churn(saved(data)), CHURN),
    reader("arrival-trace", lambda data: read_arrivals(saved(data)), [b'Time (s)|job\n0,5|"a\nb"\n2|c\n']),
    reader("spark-csv", _spark(Csv, header="true", inferschema="true"), [SPARK_CSV], (DatasetError,)),
    reader("spark-json", _spark(Json), [SPARK_JSON], (DatasetError,), JSON),
]
