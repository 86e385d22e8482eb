"""Edge lists as people save them."""

import gzip
import io
import math

import networkx as nx
import numpy as np
import pytest

from swarm import pregel
from swarm.pregel import PregelError

PLAIN = {1: {2: 1}, 2: {30: 1}, 30: {}}
WEIGHTED = {1: {2: 0.5}, 2: {30: 4}, 30: {}}
BOTH_WAYS = {1: {2: 1}, 2: {1: 1}}
NAMED = {"Ann Lee": {"Zoë": 1}, "Zoë": {"7": 1}, "7": {}}


BANNER = "%%MatrixMarket matrix coordinate real general\n"


def keep_edges(vertex, _messages):
    vertex.value = dict(vertex.edges)
    vertex.vote_to_halt()


@pytest.fixture
def read(here, tmp_path):
    def edges_of(content, name="edges.txt", **options):
        (tmp_path / name).write_bytes(content if isinstance(content, bytes) else content.encode())
        return pregel.run(tmp_path / name, keep_edges, **here, **options)

    return edges_of


@pytest.mark.parametrize(
    ("text", "edges"),
    [
        ("1 2\n2 30", PLAIN),
        ("\ufeff1,2\r\n2,30\r\n,\r\n", PLAIN),
        ("# From\tTo\n% more\n\n  1\t2 \r2   30  # the last\r", PLAIN),
        ("follower,followed\n1,2\nfollower,followed\n2, 30,\n", PLAIN),
        ('sep=;\nMy graph;\n;\n"Target";"Source"\n"2";"1"\n"30";"2"\n', PLAIN),
        ("1.0|2.0\n2.000000000000000000e+00|3.000000000000000000e+01\n", PLAIN),
        ("1 2 {}\n2 30 {'colour': 'red', 'since': 3}\n", PLAIN),
        ("1 2 {'weight': 0.5}\n2 30 {'weight': 4}\n", WEIGHTED),
        ("1 2 5e-1\n2 30 4\n2 30 9\n", WEIGHTED),
        ("1 2 0,5\n2 30 4,0\n", WEIGHTED),
        ("1 2 .5 1700000000\n2 30 4 1700000001\n", WEIGHTED),
        ("von;nach;km\n1;2;0,500\n2;30;4\n", WEIGHTED),
        (",source,target,weight\n0,1,2,0.5\n1,2,30,4\n", WEIGHTED),
        ("Source,Target,Type,Weight,Label\n1,2,Directed,0.5,a\n2,30,Directed,4,\n", WEIGHTED),
        ("Node 1\tNode 2\tCost\n1\t2\t0.5\n2\t30\t4\n", WEIGHTED),
        ("Source,Target,Type\n1,2,Directed\n2,30,Directed\n", PLAIN),
        (",u,v\n0,1,2\n1,2,30\n", PLAIN),
        ("start,end,from,to,cost\n8,9,1,2,0.5\n8,9,2,30,4\n", WEIGHTED),
        ("source,target,distance_km,road\n1,2,0.5,A1\n2,30,4,B2\n", WEIGHTED),
        ("# id target source\n0 2 1\n1 30 2\n", PLAIN),
        ("#Nodes: 3\n#a list\n1 2\n#5 6\n2 30\n", PLAIN),
        ('"# saved, again",\n1,2\n2,30\n', PLAIN),
        (
            'source,target\n"#rain",north\n"a # b",#sun\n',
            {"#rain": {"north": 1}, "north": {}, "a # b": {"#sun": 1}, "#sun": {}},
        ),
        ("% sym unweighted\n1 2\n", BOTH_WAYS),
        ("# Undirected graph: towns\n# FromNodeId\tToNodeId\n1\t2\n", BOTH_WAYS),
        ("Source,Target,Type\n1,2,Undirected\n", BOTH_WAYS),
        ("% asym unweighted\n1 2\n2 30\n", PLAIN),
        ("# Undirected: false\n1 2\n2 30\n", PLAIN),
        ("# one,other,km\n1,2,0.5\n2,30,4\n", WEIGHTED),
        ("from,to\nAnn Lee,Zoë\nZoë,7\n", NAMED),
        ("Ann Lee\tZoë\nZoë\t7\n", NAMED),
        ('"Ann Lee" Zoë\nZoë 7\n', NAMED),
        ("user,friend\nAnn Lee,Zoë\nZoë,7\n", NAMED),
        ("node1 node2\nnode3 node1\n", {"node1": {"node2": 1}, "node2": {}, "node3": {"node1": 1}}),
        ("a,start,1\nstart,end,5\n", {"a": {"start": 1}, "start": {"end": 5}, "end": {}}),
        ("node1,node2,weight\nnode1,node3,2\n", {"node1": {"node3": 2}, "node3": {}}),
        ("source,target\nsource,sink\n", {"source": {"sink": 1}, "sink": {}}),
        ("user,from,to\n9,1,2\n9,2,30\n", PLAIN),
        ("007 7\n", {"007": {"7": 1}, "7": {}}),
        ("9007199254740993 -1\n", {9007199254740993: {-1: 1}, -1: {}}),
        ("source,target\n", {}),
        ("", {}),
    ],
)
def test_forms(text, edges, read):
    assert read(text) == edges


def test_options(read):
    assert read(gzip.compress(b"1 2\r\n2 30\r\n"), "edges.txt.gz") == PLAIN
    assert read("0,1\n1,2\n2,30\n", header=True) == PLAIN
    assert read("1 2\n" * 100 + "02 030\n", ids=int) == PLAIN
    assert read("from to\n", header=False) == {"from": {"to": 1}, "to": {}}
    assert read("1 2 friend\n2 30 enemy\n", weight=None) == PLAIN
    assert read("a,b,toll,km\n1,2,9,0.5\n2,30,9,4\n", source="a", target="b", weight="km") == WEIGHTED
    assert read("1 2\n2 x\n", ids=str, directed=False) == {
        "1": {"2": 1},
        "2": {"1": 1, "x": 1},
        "x": {"2": 1},
    }


def test_the_files_of_ldbc(read, here, tmp_path):
    (tmp_path / "g.v").write_text("1\n2\n30\n44\n")
    assert read("1 2 0.5\n2 30 4\n", "g.e") == WEIGHTED | {44: {}}
    assert read("", "other.txt", vertices=tmp_path / "g.v") == {1: {}, 2: {}, 30: {}, 44: {}}
    (tmp_path / "g.properties").write_text("graph.g.directed = false\n")
    assert pregel.shortest_paths(str(tmp_path / "g.e"), 30, **here) == {1: 4.5, 2: 4, 30: 0, 44: math.inf}


def test_a_list_of_names(read, tmp_path):
    (tmp_path / "people").write_text("Ann Lee\nBo van Dam\n")
    assert read("Ann Lee,Zoë\nZoë,7\n", vertices=tmp_path / "people") == NAMED | {"Bo van Dam": {}}


def test_files_of_a_folder_agree_on_their_ids(here, tmp_path):
    (tmp_path / "a").write_text("1 2\n")
    (tmp_path / "b").write_text("source,target\nx,1\n")
    assert pregel.run(tmp_path, keep_edges, **here) == {"1": {"2": 1}, "2": {}, "x": {"1": 1}}


@pytest.mark.parametrize(
    ("content", "message"),
    [
        ("# edges\n1 2\n\n3\n4 5\n", "edges.txt, line 4: cannot read '3': expected 2 fields"),
        ("1 2\n3 4\n1 2 3\n4\n", "line 3: cannot read '1 2 3'"),
        ("1\n2 3\n", "line 1: cannot read '1'"),
        ("1 x\n2 3\n", "line 1: .* 'x' is no whole number; correct it, or pass ids=str"),
        ("1 2\nbad line\n", "line 2: .* 'bad' is no whole number"),
        pytest.param("1 2\n" * 100 + "007 7\n", "line 101: .* '007' has leading zeros", id="late zeros"),
        ("1 2\n3 4.5\n", "line 2: .* '4.5' is no whole number"),
        ("a,b\nb,c\nAnn Lee\n", "line 3: .* expected 2 fields"),
        ('from,to\n"Ann\nLee",b\n', "line 2: .* a quotation mark is not closed"),
        ("from,to,weight\n1,2,\n", "line 2: .* expected 3 fields"),
        ("from,to,weight\n1,2,1\n2,3,0,5\n", "line 3: .* expected 3 fields"),
        ("a,b\n,c\n", "line 2: .* a vertex is empty"),
        ("1 2 1\n2 3 heavy\n", "line 2: .* the weight 'heavy' is no finite number"),
        ("1 2 1\n2 3 1e999\n", "line 2: .* the weight '1e999'"),
        ("1 2 1\n2 3\n", "line 2: .* expected 3 fields"),
        ("1 2 1,234\n", "line 1: .* '1,234' is ambiguous"),
        (b"a b\nZo\xeb a\n", "line 2: .* not UTF-8"),
        ("1 2\n".encode("utf-16")[:-1], "damaged UTF-16"),
        ("%%MatrixMarket matrix\n2 2 1\n1 2 1\n", "cannot read the banner"),
        (f"{BANNER}2 2 2\n1 2 1\n", "has 1 entries and declares 2"),
        (f"{BANNER}2 2 1\n0 1 1\n", "line 3: '0 1 1' is no entry"),
        (f"{BANNER}2 3 1\n1 2 1\n", "square"),
        ("trip_id,start_station_id,end_station_id\n100,5,6\n", "'trip_id', 'start_station_id', .* source="),
        (",a,b\n0,x,y\n", "source="),
        (",0,1\n0,5,6\n", "source="),
        ("# trip_id,start_station,end_station\n0,5,6\n", "'trip_id', .* source="),
        ("flight,dep,arr\nLH1,FRA,JFK\nLH2,JFK,LAX\n", "'flight', .* source="),
        ("id,place,km\n0,5,1.5\n", "source="),
        ("caller,callee,start,end\n1,2,8,9\n", "source="),
        ("source,from,to\n1,2,3\n", "source="),
        ("source,target,timestamp\n1,2,1700000000\n", "'timestamp'.* weight="),
        ("source,target,cost,distance\n1,2,3,4\n", "weight="),
        ("Source,Target,Type\n1,2,Directed\n2,3,Undirected\n", "line 3: .* another type"),
        pytest.param("1 2\n" + "3" * 2**21, "line 2: .* limit of 1 MiB", id="long line"),
        pytest.param("1 2\n" * 200 + "3 4" + " " * 2**21, "line 201: .* limit of 1 MiB", id="late long line"),
    ],
)
def test_malformed_lines(content, message, read):
    with pytest.raises(PregelError, match=message):
        read(content)


def test_lines_are_counted_across_blocks(read, monkeypatch):
    monkeypatch.setattr("swarm.datasets.files.BLOCK_BYTES_MAX", 100)
    monkeypatch.setattr("swarm.datasets.context.BLOCK_BYTES_MIN", 100)
    lines = ["source target", *[f"{n} {n + 1}" for n in range(200)]]
    assert len(read("\r\n".join(lines))) == 201
    assert len(read("\r\n".join(lines).encode("utf-16"))) == 201
    assert len(read(f"{BANNER}201 201 200\n" + "".join(f"{n} {n + 1} 1\n" for n in range(1, 201)))) == 201
    lines[150] = "oops"
    with pytest.raises(PregelError, match="line 151: cannot read 'oops'"):
        read("\r\n".join(lines))


def test_a_header_that_leaves_out_the_row_names_as_r_does(read):
    table = '"from" "to" "weight"\n"1" 1 2 0.5\n"2" 2 30 4\n'
    for names in ({}, {"source": "from", "target": "to"}):
        with pytest.raises(PregelError, match="source=1, target=2"):
            read(table, **names)
    assert read(table, source=1, target=2) == WEIGHTED
    assert read("from to\n1 2 0.5\n2 30 4\n", source=0, target=1, weight=2) == WEIGHTED


def test_columns_by_name_and_by_position(read, here, tmp_path):
    assert read("7 2 1 0.5\n8 30 2 4\n", source=2, target=1, weight=3) == WEIGHTED
    assert read("trip,To,At,min\n7,2,1,0.5\n8,30,2,4\n", source="at", target="To", weight="min") == WEIGHTED
    path, columns = tmp_path / "edges.txt", {"source": "At", "target": "To"}
    assert pregel.shortest_paths(path, 1, weight="min", **columns, **here) == {1: 0, 2: 0.5, 30: 4.5}
    assert pregel.bfs(path, 1, **columns, **here) == {1: 0, 2: 1, 30: 2}
    for wrong in [
        {"source": "At"},
        columns | {"target": "Too"},
        columns | {"target": 2},
        columns | {"source": 9},
    ]:
        with pytest.raises(PregelError, match="target=" if len(wrong) == 1 else "'trip', 'To'"):
            pregel.pagerank(path, **wrong, **here)


@pytest.mark.parametrize(
    ("text", "edge"),
    [
        ("source,target\n#rain,north\n", ("#rain", "north")),
        ("#rain #sun\n", ("#rain", "#sun")),
        ("a\tb\n//host/x\tb\n", ("//host/x", "b")),
        ("source,target\n%20,#3\n1,2\n", ("%20", "#3")),
        ("source,target\na,b\n% of all,b\n", ("% of all", "b")),
        ("source,target\na,Flat # 5\n", ("a", "Flat # 5")),
    ],
)
def test_a_row_that_may_be_a_comment_needs_a_decision(text, edge, read):
    with pytest.raises(PregelError, match="comments=False"):
        read(text)
    assert edge[1] in read(text, comments=False)[edge[0]]
    assert edge[1] not in read(text, comments=True).get(edge[0], {})


@pytest.mark.parametrize(
    "text",
    [
        "from,to,strength\n1,2,3\n",
        "# made from an undirected survey\n1 2\n",
        "source,target,minutes,road\n1,2,3,A1\n",
        "% bip unweighted\n1 1\n",
        "# symmetric\n1 2\n",
        "source,target,directed\n1,2,False\n",
        "0,5,6,0.5\n1,6,7,0.5\n2,7,5,1\n3,5,7,2\n",
        "who,knows\nAnn,Bo\nBo,Cy\nCy,Ann\n",
    ],
)
def test_doubts_are_warnings_that_name_the_file(text, read):
    with pytest.warns(UserWarning, match="edges.txt"):
        read(text)


def test_the_users_direction_prevails_and_files_must_agree(read, here, tmp_path):
    assert read("% sym unweighted\n1 2\n2 30\n", directed=True) == PLAIN
    (tmp_path / "more.txt").write_text("3 4\n")
    with pytest.raises(PregelError, match="directed=False"):
        pregel.run(tmp_path, keep_edges, **here)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16", "utf-16-be", "utf-32"])
def test_what_networkx_writes_with_numpys_numbers(encoding, read):
    graph = nx.DiGraph(
        [(1, 2, {"weight": np.float64(0.5), "on": np.True_}), (2, 30, {"weight": np.int32(4)})]
    )
    assert read("\r\n".join(nx.generate_edgelist(graph)).encode(encoding)) == WEIGHTED


@pytest.mark.parametrize("symmetry", ["general", "symmetric", "skew-symmetric"])
@pytest.mark.parametrize("form", ["real", "integer", "pattern", "dense"])
def test_matrix_market_as_scipy_reads_it(symmetry, form, read):
    scipy = pytest.importorskip("scipy")
    chance = np.random.default_rng(1)
    matrix = chance.integers(1, 9, (8, 8)) * (chance.random((8, 8)) < 0.3) / (1 if form == "integer" else 4)
    matrix[7] = matrix[:, 7] = 0
    matrix += {"general": 0, "symmetric": 1, "skew-symmetric": -1}[symmetry] * matrix.T
    if (form, symmetry) == ("pattern", "skew-symmetric"):  # the format has no such kind
        symmetry = "general"
    file = io.BytesIO()
    stored = matrix if form == "dense" else scipy.sparse.coo_array(matrix)
    scipy.io.mmwrite(file, stored, field=None if form == "dense" else form, symmetry=symmetry)
    theirs = scipy.sparse.coo_array(scipy.io.mmread(io.BytesIO(file.getvalue()), spmatrix=False)).toarray()
    edges = {at: {to: one for to, one in enumerate(row, 1) if one} for at, row in enumerate(theirs, 1)}
    assert read(file.getvalue()) == read(file.getvalue(), directed=True) == edges


@pytest.mark.parametrize("between", [0, 150, 50_000])
@pytest.mark.parametrize("weights", [("0,5", "1.200"), ("1.200", "0,5")])
def test_a_point_that_may_group_thousands_is_refused_beside_decimal_commas(read, weights, between):
    with pytest.raises(PregelError, match=r"'1\.200' is ambiguous .* 1200 or 1,2000"):
        read(f"1;2;{weights[0]}\n" + "2;3;4\n" * between + f"3;4;{weights[1]}\n")


@pytest.mark.parametrize("weight", ["1.200", "1,2000"])
def test_one_decimal_mark_may_first_appear_late(read, weight):
    assert read("2;3;4\n" * 150 + f"3;4;{weight}\n") == {2: {3: 4}, 3: {4: 1.2}, 4: {}}


@pytest.mark.parametrize(("entries", "said"), [(1, "exceeds the limit"), (2 * 10**9, "has 1 entries")])
def test_a_matrix_cannot_declare_billions_of_vertices_in_a_line(read, entries, said):
    with pytest.raises(PregelError, match=said):
        read(f"{BANNER}2000000000 2000000000 {entries}\n1 2 3\n")
