"""Every kind of file that users write gives the same result however it was saved."""

import gzip
import io

import pytest

from sims.scenario.churn import read_churn
from sims.scenario.reading import read_scenario
from sims.workload.graph_file import read_json
from swarm.cli.submit.map_tables import read_lines
from swarm.client.jobs.graph_plans import read_graph
from swarm.client.specs.environments import packed_environment
from swarm.client.specs.scripts import script_payload
from swarm.core.errors import ConfigError, SwarmError
from swarm.daemon.config.config_file import load_settings
from swarm.formats.documents import parse_json, parse_toml
from swarm.formats.text import MIB, read_text
from swarm.home.options import DaemonOptions
from swarm.registry.files import parse_service_untrusted


def command(path):
    return read_graph(path)[0][0].attributes["command"]


def tags(path):
    return load_settings(DaemonOptions(), {}, path, path.parent).tags


def service(path):
    return dict(parse_service_untrusted(path.read_bytes(), "", str(path)).params)


KINDS = {
    "w.TOML": ('\n[[tasks]]\nid = "a"\ncommand = ["Köln"]\n', command, ["Köln"]),
    "w.JSON": ('{"tasks": [\n{"id": "a",\n\n"command": ["Köln"]}]}', command, ["Köln"]),
    "job.PY": ("\n\n\nx = 'Köln'\n", lambda path: script_payload(path, [])["source"], "\n\n\nx = 'Köln'\n"),
    "swarm.toml": ('# node\n\n\ntag = ["at = Köln", "gpu"]\n', tags, ("at=Köln", "gpu")),
    "service.json": ('{"id": "a",\n\n\n"params": {"at": "Köln"}}', service, {"at": "Köln"}),
    "lines.txt": ("a\n\n\nKöln\n", lambda path: read_lines(io.BytesIO(path.read_bytes())), ["a", "Köln"]),
    "scenario.toml": ('\n\n\nname = "Köln"\n', lambda path: read_scenario(path).name, "Köln"),
    "churn.csv": ("time_s,host,event\n\n\n1,Köln,up\n", read_churn, [(1.0, "Köln", "up")]),
    "graph.json": ('{\n\n\n"name": "Köln"}', read_json, {"name": "Köln"}),
    "requirements.txt": (
        "six\n\n\n# Köln\n",
        lambda path: (
            packed_environment({"requirements": path}) == packed_environment({"requirements": ["six"]})
        ),
        True,
    ),
}


@pytest.mark.parametrize("name", KINDS)
def test_encodings_and_line_ends(tmp_path, name):
    text, read, expected = KINDS[name]
    for mark, encoding in [
        ("", "utf-8"),
        *[("\ufeff", f"utf-{e}") for e in ("8", "16-le", "16-be", "32-le")],
    ]:
        for number, end in enumerate(("\n", "\r\n", "\r")):
            path = tmp_path / f"{len(mark)}{encoding}{number}{name}"
            path.write_bytes((mark + text.replace("\n", end)).encode(encoding))
            assert read(path) == expected, path.name


@pytest.mark.parametrize("name", KINDS)
def test_a_legacy_code_page_is_refused_with_its_line(tmp_path, name):
    text, read, _ = KINDS[name]
    (tmp_path / name).write_bytes(text.encode("cp1252"))
    with pytest.raises(SwarmError, match=r"not UTF-8 text \(line 4\); save it as UTF-8"):
        read(tmp_path / name)


def test_the_size_limit_holds_after_decompression_too(tmp_path):
    for data in (b"a" * (MIB + 1), gzip.compress(b"a" * (MIB + 1))):
        (tmp_path / "f").write_bytes(data)
        assert len(read_text(tmp_path / "f", 2 * MIB)) == MIB + 1
        with pytest.raises(ConfigError, match="f: is larger than the limit of 1 MiB"):
            read_text(tmp_path / "f", MIB)


DEEP = ".".join(["a"] * 100_000)
WRONG = [
    (
        parse_json,
        '{"a": {"b": "\\"}", "a": 1},\n"b": 2,\n"\\u0061": 3}',
        "line 3: the key 'a' is given twice",
    ),
    (parse_json, '{"a": [1,\n]}', "trailing comma"),
    (parse_json, "{\n// why\n}", "line 2: .*no comments"),
    (parse_json, "{'a': 1}", "double quotes"),
    (parse_json, '{"a": "C:\\Users"}', "backslash"),
    (parse_json, " \n", "empty"),
    (parse_toml, "```toml\na = 1\n```", "code fence"),
    (parse_json, "[" * 100_000, "nested too deeply; the limit is 100"),
    (parse_toml, "a = 1\na = 2\n", "line 2: .*given twice"),
    (parse_toml, "\na = “b”\n", "line 2: .*typographic quotes"),
    (parse_toml, "a\xa0= 1\n", r"U\+00A0"),
    (parse_toml, 'a = "C:\\Users"\n', "backslash"),
    (parse_toml, f"{DEEP} = 1", "nested too deeply"),
    (parse_toml, f"[{DEEP}]", "nested too deeply"),
    (parse_toml, "b = {" + DEEP.replace("a", ' "a" ') + " = 1}", "nested too deeply"),
    (parse_toml, "a = " + "9" * 5000, "thousands of digits"),
]


@pytest.mark.parametrize(("parse", "text", "message"), WRONG, ids=[row[2] for row in WRONG])
def test_a_wrong_document_names_the_cause(parse, text, message):
    with pytest.raises(ConfigError, match=f"^f: .*{message}"):
        parse(text, "f")


def test_dots_in_strings_and_comments_are_not_nesting():
    dots = DEEP[:999]
    text = f'# {dots}\na = "\\"{dots}"\nb = \'{dots}\'\nc = \'\'\'\n\'{dots}\'\'\'\nd = """\n"{dots}"""\n'
    assert parse_toml(text, "f") == {"a": f'"{dots}', "b": dots, "c": f"'{dots}", "d": f'"{dots}'}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("no-multicast = true\nno_multicast = false", "sets both 'no-multicast' and 'no_multicast'"),
        ("[limits]\nopen-files = 99\nopen_files = 100", r"\[limits\] in .* sets both"),
        ("policy = 5", "is 5; it must be a table"),
    ],
)
def test_settings_that_would_be_dropped_are_refused(tmp_path, text, message):
    (tmp_path / "swarm.toml").write_text(text)
    with pytest.raises(ConfigError, match=message):
        tags(tmp_path / "swarm.toml")


def test_files_take_durations(tmp_path):
    path = tmp_path / "f.toml"
    path.write_text('[policy]\nfrozen_s = "2 min"')
    assert load_settings(DaemonOptions(), {}, path, tmp_path).policy.frozen_s == 120
    path.write_text('[time]\nseconds = "1h"\n[[faults]]\nat = "2m"\nkind = "crash"\ntargets = "n0"')
    assert (read_scenario(path).seconds, read_scenario(path).faults[0].at_s) == (3600, 120)


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be", "utf-32-le"])
def test_wide_lines_without_a_mark_are_no_list_of_letters(encoding):
    assert read_lines(io.BytesIO("pear\r\nplum\r\n".encode(encoding))) == ["pear", "plum"]
    assert read_lines(io.BytesIO(b"a\0b\0c\0d\0")) == ["a", "b", "c", "d"]
    assert read_lines(io.BytesIO(b"a\0b\nc\0")) == ["a", "b\nc"]


def test_a_list_may_be_compressed():
    packed = gzip.compress(b"pear\nplum\n")
    assert read_lines(io.BytesIO(packed)) == ["pear", "plum"]
    with pytest.raises(ConfigError, match="the list: cannot be read"):
        read_lines(io.BytesIO(packed[:-9]))


def test_a_quoted_cell_of_a_trace_may_have_line_breaks(tmp_path):
    text = '# a, "b\nseconds,host,event,note\n1,a,up,"one\n\n# ""two"""\n2,b,up,5" disk\n3,c,up,"x"\n'
    (tmp_path / "f").write_text(text)
    assert read_churn(tmp_path / "f") == [(1.0, "a", "up"), (2.0, "b", "up"), (3.0, "c", "up")]
    (tmp_path / "f").write_text(text + "soon,d,up\n")
    with pytest.raises(ConfigError, match="line 8"):
        read_churn(tmp_path / "f")
