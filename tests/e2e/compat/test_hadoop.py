"""`swarm hadoop` on nodes that cannot see the user's folder."""

import collections
import gzip
import os
import pty
import re
import shlex
import shutil
import subprocess
import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from swarm.cli.main import run
from tests.apart import mesh_apart
from tests.mesh_processes import EXAMPLES

TEXT = "to be or not to be\nto see or not to see\n"
COUNTS = sorted(f"{word}\t{count}" for word, count in collections.Counter(TEXT.split()).items())
STREAM = "jar /opt/hadoop-streaming-3.3.6.jar"

MRJOB = """
from mrjob.compat import jobconf_from_env
from mrjob.job import MRJob
from mrjob.step import MRStep

class ByCount(MRJob):
    SORT_VALUES = True

    def steps(self):
        count = MRStep(mapper=self.words, reducer=self.add)
        return [MRStep(mapper_raw=self.lines), count, MRStep(reducer=self.gather)]

    def lines(self, path, _uri):
        with open(path) as file:
            yield from enumerate(file)

    def words(self, _, line):
        self.increment_counter("lines", jobconf_from_env("map.input.file").rpartition("/")[2])
        return ((word, 1) for word in line.split())

    def add(self, word, ones):
        yield sum(ones), word

    def gather(self, count, words):
        yield count, list(words)

if __name__ == "__main__":
    ByCount.run()
"""


@pytest.fixture(scope="module")
def laptop(tmp_path_factory):
    folder = tmp_path_factory.mktemp("laptop")
    with mesh_apart(folder):
        yield folder


@pytest.fixture
def hadoop(laptop, request, monkeypatch, capfd):
    """Give the command, in a folder of its own with the examples and a text."""
    monkeypatch.chdir(shutil.copytree(EXAMPLES / "mapreduce", laptop / re.sub(r"\W", "", request.node.name)))
    Path("text").write_text(TEXT)

    def command(line, code=0):
        ended = run(["hadoop", *shlex.split(line)])
        said = capfd.readouterr()
        assert ended == code, said.err
        return said

    return command


def test_a_word_count_in_the_meshs_files(hadoop):
    hadoop("fs -mkdir -p books")
    hadoop("fs -put text books")
    said = hadoop(
        f"{STREAM} -files mapper.py,reducer.py#sum -D mapreduce.job.maps=2 -input books -output counts "
        f"-mapper mapper.py -combiner 'python3 sum' -reducer ./sum -numReduceTasks 2"
    )
    assert "map 100% reduce 100%" in said.err
    counters = dict(re.findall(r"\t\t(.*)=(\d+)", said.err))
    assert int(counters["Reduce input records"]) < int(counters["Map output records"]) == 12
    assert "warning" not in said.err
    assert sorted(hadoop("fs -cat counts/part-*").out.splitlines()) == COUNTS
    assert hadoop("fs -ls -C counts").out.split() == [
        f"counts/{name}" for name in ("_SUCCESS", "part-00000", "part-00001")
    ]
    assert "counts: the output exists already" in hadoop(f"{STREAM} -input books -output counts", 1).err
    hadoop(f"{STREAM} -input books -output failed -mapper false -D mapred.map.max.attempts=1", 1)
    assert hadoop("fs -ls -C").out.split() == ["books", "counts"]


@pytest.mark.gate
def test_secondary_sort_of_local_files_with_an_archive(hadoop):
    Path("rows").write_text("b.9.x\na.9.y\nb.10.z\na.10.w\n")
    Path("tag.sh").write_text('#!/bin/sh\nsed "s/^/$TAG$mapred_task_partition /"\n')
    shutil.make_archive("tools", "gztar", base_dir="tag.sh")
    hadoop(
        "mapred streaming -archives tools.tar.gz#tools -input rows -output out -reducer tools/tag.sh "
        "-cmdenv TAG=r -D mapred.reduce.tasks=2 "
        "-D stream.map.output.field.separator=. -D stream.num.map.output.key.fields=2 "
        "-D map.output.key.field.separator=. -D mapred.text.key.partitioner.options=-k1,1 "
        "-partitioner org.apache.hadoop.mapred.lib.KeyFieldBasedPartitioner -D mapred.output.compress=true "
        "-D mapred.output.key.comparator.class=org.apache.hadoop.mapred.lib.KeyFieldBasedComparator "
        "-D mapred.text.key.comparator.options=-k2,2nr"
    )
    parts = [gzip.decompress(path.read_bytes()) for path in sorted(Path("out").glob("part-*.gz"))]
    assert parts == [b"r0 b.10\tz\nr0 b.9\tx\n", b"r1 a.10\tw\nr1 a.9\ty\n"]


def test_a_map_only_job_sends_the_script_that_it_names(hadoop):
    hadoop(f"{STREAM} -input text -output out -mapper 'python {Path.cwd()}/mapper.py' -reducer NONE")
    assert Path("out/part-00000").read_text() == "".join(f"{word}\t1\n" for word in TEXT.split())
    said = hadoop(f"{STREAM} -input text -output lines -inputformat NLineInputFormat -numReduceTasks 0")
    assert f"Output directory: file://{Path.cwd()}/lines" in said.err
    assert Path("lines/part-00001").read_text() == "19\tto see or not to see\n"


def test_the_separator_of_key_value_input_and_an_ignored_exit_code(hadoop):
    Path("rows").write_text("a,1,2\nb\n")
    hadoop(
        f"{STREAM} -input rows -output out -inputformat KeyValueTextInputFormat -numReduceTasks 0 "
        "-D key.value.separator.in.input.line=, -D stream.non.zero.exit.is.failure=false "
        "-mapper 'sh -c \"cat; exit 1\"'"
    )
    assert Path("out/part-00000").read_text() == "a\t1,2\nb\t\n"


def test_subfolders_are_read_only_on_request(hadoop):
    Path("notes/old").mkdir(parents=True)
    for name in ("a", "_b", "old/c"):
        Path("notes", name).write_text(f"{name}\n", "utf-8-sig")
    line = f"{STREAM} -input notes -output out -inputformat NLineInputFormat"
    assert "Not a file" in hadoop(line, 1).err
    hadoop(f"{line} -D mapreduce.input.fileinputformat.input.dir.recursive=true")
    assert Path("out/part-00000").read_text() == "0\ta\n0\told/c\n"


@pytest.mark.parametrize(
    ("line", "code", "message"),
    [
        ("-input absent", 1, "absent: the input does not exist$"),
        ("-input text -files absent.py", 1, "absent.py: No such file or directory$"),
        ("-input text -archives text", 2, "text is no zip, jar or tar archive"),
        ("-input text -inputformat a.b.XmlFormat", 2, "the Java class a.b.XmlFormat cannot run here"),
        (
            "-input text -mapper 'python3 reducer.py'",
            1,
            r"(?s)mapper of \S+/text, .* code 1\n.*ValueError: [^\n]*$",
        ),
    ],
)
def test_bad_input_gives_one_message_and_no_output(hadoop, line, code, message):
    before = sorted(Path().iterdir())
    said = hadoop(f"{STREAM} -output out {line}", code).err
    assert said.count("swarm: ") == 1, said
    assert re.search(message, said), said
    assert sorted(Path().iterdir()) == before


def test_file_commands(hadoop):
    hadoop("fs -copyFromLocal text mapper.py hdfs:///shell/a/")
    assert hadoop("fs -put text /shell/a", 1).err == "put: `/shell/a/text': File exists\n"
    hadoop("fs -cp /shell/a /shell/b")
    hadoop("fs -mv /shell/b/text /shell/b/moved")
    hadoop("fs -touchz /shell/b/empty")
    assert hadoop("fs -rm /shell/a /shell/b/*.py", 1) == (
        "Deleted /shell/b/mapper.py\n",
        "rm: `/shell/a': Is a directory\n",
    )
    assert re.fullmatch(
        r"-rw-r--r-- +2 swarm swarm +40 \S+ \d\d:\d\d hdfs://host:9000/shell/b/moved\n",
        hadoop("fs -ls hdfs://host:9000/shell/b/m*").out,
    )
    assert hadoop("hdfs dfs -du -s /shell/b").out.split()[::2] == ["40", "/shell/b"]
    hadoop("fs -getmerge /shell/b merged")
    hadoop("fs -get /shell/b/moved")
    assert Path("merged").read_text() == Path("moved").read_text() == TEXT
    assert [hadoop(f"fs -{name} /shell/b/moved").out for name in ("text", "head", "tail")] == [TEXT] * 3
    hadoop("fs -test -d /shell/b")
    hadoop("fs -chmod -R 777 /shell")
    hadoop("fs -appendToFile text text /shell/b/moved")
    assert "absent" in hadoop("fs -appendToFile text absent /shell/b/moved", 1).err
    assert hadoop("fs -count /shell/b").out.split() == ["1", "2", "120", "/shell/b"]
    hadoop("fs -rm -r -f ''", 2)
    hadoop("fs -rmr /shell")
    hadoop("fs -test -e /shell", 1)
    assert hadoop("fs -lsr /shell", 1).err == "ls: `/shell': No such file or directory\n"
    assert "has no command '-setfacl'" in hadoop("fs -setfacl /", 2).err


def test_bare_keys_variables_and_a_script_without_its_first_line(hadoop, monkeypatch):
    monkeypatch.setenv("TREE", "oak")
    Path("one.sh").write_text('echo "$TREE-$A-$mapreduce_job_maps"\n')
    said = hadoop(
        f"{STREAM} -D mapreduce.output.key.comparator.class=a.B -D mapreduce.map.env=A=1,B=2 -input text "
        "-output out -file one.sh -mapper one.sh -reducer 'sh -c \"tr -c [:graph:] _; echo .\"' "
        "-numReduceTasks 2"
    )
    assert "did you mean mapreduce.job.output.key.comparator.class" in said.err
    assert hadoop("fs -cat out/part-*").out == "oak-1-1__.\t\n"  # and nothing from the reducer without input


def test_aggregate_and_an_output_on_this_computer(hadoop):
    Path("sums").write_text("LongValueSum:oak\t1\n" * 300_000 + "UniqValueCount:elm\ta\n")
    line = f"{STREAM} -input sums -output local -mapper cat -reducer aggregate"
    assert "split.minsize=" in hadoop(line).err
    assert hadoop("fs -cat local/part-00000").out == "oak\t300000\nelm\t1\n"
    assert hadoop("fs -ls -C local").out.split() == ["local/_SUCCESS", "local/part-00000"]
    hadoop("fs -get local copy")
    assert hadoop("fs -tail copy/part-00000").out.endswith("elm\t1\n")
    hadoop("fs -rm -r copy sums", 1)
    hadoop("fs -rm -r -f copy sums local", 0)
    assert [Path(name).exists() for name in ("copy", "sums", "local")] == [True, True, False]
    assert "cut into" not in hadoop(f"{line} -D mapred.min.split.size=9000000").err


def test_further_file_commands(hadoop):
    hadoop("fs -moveFromLocal text mapper.py /more/")
    assert not Path("text").exists()
    assert hadoop("fs -setrep -w 1 /more/text").out == "Replication 1 set: /more/text\n"
    hadoop("fs -touch /more/text /more/new")
    assert hadoop("fs -stat %b|%n|%F|%r|%a|%%|%z /more/text").out == "40|text|regular file|1|644|%|z\n"
    assert hadoop("fs -find /more -iname '*.PY' -print").out == "/more/mapper.py\n"
    assert hadoop("fs -ls -C -S -r /more").out.split() == ["/more/new", "/more/text", "/more/mapper.py"]
    assert int(hadoop("fs -df").out.split()[7]) > 40
    assert "`fs -copyFromLocal`" in hadoop("fs -copyFromLocal -x a b", 2).err


def test_names_cannot_command_a_terminal(hadoop, monkeypatch):
    name = "/odd/a\x1b]0;title\x07b"
    assert "\x1b" not in hadoop(f"fs -cat '{name}'", 1).err
    hadoop(f"fs -touchz '{name}'")
    assert hadoop("fs -ls -C /odd").out == f"{name}\n"
    screen, terminal = pty.openpty()
    with (
        os.fdopen(screen, "rb", 0) as shown,
        os.fdopen(terminal, "w") as output,
        monkeypatch.context() as patch,
    ):
        patch.setattr(sys, "stdout", output)
        for command in ("ls", "du", "count", "find", "stat %n", "rm"):
            hadoop(f"fs -{command} /odd/*")
            output.flush()
            assert b"a\\x1b]0;title\\x07b" in shown.read(4096)


@pytest.mark.slow
@pytest.mark.skipif(
    not all(map(find_spec, ["mrjob", "pipes", "distutils"])), reason="mrjob cannot be imported"
)
def test_mrjob(hadoop):
    Path("by_count.py").write_text(MRJOB)
    words = [sys.executable, "by_count.py", "-r", "hadoop", "--hadoop-bin", "swarm hadoop", "text"]
    if "site-packages" not in sys.modules["swarm"].__path__[0]:
        words += ["--hadoop-streaming-jar", "streaming.jar"]
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    done = subprocess.run(words, capture_output=True, text=True, env=os.environ | {"PATH": path}, check=False)
    assert done.stdout.replace(" ", "") == '2\t["be","not","or","see"]\n4\t["to"]\n', done.stderr
    assert "\tlines\n\t\tpart-00000=2\n" in done.stderr


def test_an_archive_with_links_joins_the_workspace_and_a_secret_stays(hadoop, monkeypatch):
    for name in ("GIVEN_TOKEN", "KEPT_TOKEN", "UNIT"):
        monkeypatch.setenv(name, name[0])
    Path("env/bin").mkdir(parents=True)
    Path("env/bin/sh").symlink_to("/bin/sh")
    Path("env/sbin").symlink_to("bin")
    shutil.make_archive("packed", "gztar", "env")
    Path("rate").write_text("7")
    Path("map.sh").write_text(
        "cat >/dev/null; echo $GIVEN_TOKEN$KEPT_TOKEN$UNIT$(cat $(echo RATE | tr A-Z a-z))"
    )
    said = hadoop(
        f"{STREAM} -archives packed.tar.gz#tools -D mapreduce.job.maps=1 -input text -output out "
        "-mapper 'tools/sbin/sh map.sh' -reducer NONE -cmdenv GIVEN_TOKEN=G"
    )
    assert Path("out/part-00000").read_text().split() == ["GU7"]
    assert (said.err.count("-cmdenv KEPT_TOKEN="), "GIVEN_TOKEN" in said.err) == (1, False)
