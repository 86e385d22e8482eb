"""Which files follow a command."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from swarm.trees.ignore_files import files_to_send
from swarm.trees.selection import Selection, mentions_of

SALES = "sales/1.csv sales/2.csv"


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    for name in [*SALES.split(), "sales/notes", "a.txt", "b[1] é.dat", "out/old", ".env", "../far"]:
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text("12345")


def select(source, *arguments):
    Path("job.py").write_text(source)
    selection = Selection()
    selection.add_mentioned(mentions_of(["job.py", *arguments]), ["job.py"])
    return selection


def files(selection):
    return " ".join(sorted(name for name, path in selection.files.items() if path.is_file()))


@pytest.mark.parametrize(
    ("source", "sent"),
    [
        ("glob.glob('sales/*.csv')", SALES),
        ("glob(os.path.join('sales', '*.csv'))", SALES),
        ("D = Path(__file__).resolve().parent / 'sales'\nsorted(D.glob('*.csv'))", SALES),
        ("Path().rglob('*.csv')", SALES),
        ("[read(f'sales/{n}.csv') for n in range(3)]", SALES),
        ("read('sales/%d.csv' % n)", SALES),
        ("read('{}/{:d}.csv'.format('sales', n))", SALES),
        ("read('{top}/{0}.{end}'.format(n, end='csv', top='sales'))", SALES),
        ("sql(\"select * from 'sales/*.csv'\")", SALES),
        ("for n in names: glob(f'{n}/*.csv')", SALES),
        ("glob(pathname='sa' + 'les' + os.sep + '*.csv')", SALES),
        ("subprocess.run('ls sales', shell=True)", f"{SALES} sales/notes"),
        ("os.listdir('./sales/')", f"{SALES} sales/notes"),
        ("p.add_argument('--data', default='sales')\nrun(**vars(args))", f"{SALES} sales/notes"),
        ("open(os.path.dirname(os.path.abspath(__file__)) + '/a.txt')", "a.txt"),
        ("print(Path('a.txt').read_text().split())", "a.txt"),
        ("for name in 'a.txt b.txt'.split(): open(name)", "a.txt"),
        ("def f(name='a.txt'): return open(name, 'a')", "a.txt"),
        ("C = {'in': 'b[1] é.dat'}", "b[1] é.dat"),
        ("os.system('sort a.txt | uniq')", "a.txt"),
        (
            "'sales'\nprint('a.txt', row['sales']); f('*', '.', '/', '.*', f'{n}s', '\\0', '[z-a].b')",
            "",
        ),
        ("out = 'a.txt'\nopen(out, 'w'); table.to_csv('out/old'); sc.textFile('sales')", ""),
        ("def broken(:", ""),
    ],
)
def test_what_a_script_mentions_is_sent(source, sent):
    selection = select(source)
    assert (files(selection), selection.withheld) == (sent, {})


@pytest.mark.parametrize(
    ("words", "sent"),
    [
        (["sh", "-c", "cat sales/*.csv > out/old"], SALES),
        (["sales", "--in=a.txt"], "a.txt"),
        (["python3", "-m", "app"], "a.txt app.py settings.py"),
        (["./run.sh"], "a.txt app.py run.sh settings.py"),
        (["python3", "-c", "open('a.txt')"], "a.txt"),
    ],
)
def test_commands_bring_their_scripts_and_modules(words, sent):
    Path("run.sh").write_text("#!/bin/sh\n# sales\npython3 app.py\n")
    Path("app.py").write_text("def f():\n    import settings\n    open(settings.NAME)")
    Path("settings.py").write_text("NAME = 'a.txt'")
    selection = Selection()
    selection.add_mentioned(mentions_of(words))
    assert files(selection) == sent


@pytest.mark.parametrize(
    "source",
    [
        "os.mkdir('out'); open('out/new', 'w')",
        "path = Path(sys.argv[2]); path.mkdir(); f(path)",
        "p.add_argument('-o', '--to'); os.makedirs(args.to)",
        "def save(folder): os.mkdir(folder)\nsave('out')",
        "os.system('mkdir out')",
        "os.mkdir(sys.argv[-1])",
    ],
)
def test_a_folder_that_the_script_makes_is_not_there(source):
    assert not select(source, "--to", "out").files


@pytest.mark.parametrize(
    "text", ['{"out": ["sales/*.csv"]}', "out: sales/*.csv", "[out]\r\nout = sales/[^x].csv\r\n"]
)
def test_the_values_of_a_small_settings_file_count(text):
    Path("a.cfg").write_text(text)
    assert files(select("load('a.cfg')")) == f"a.cfg {SALES}"


@pytest.mark.parametrize(
    "source",
    [
        "os.listdir(os.curdir)",
        "os.listdir(sys.path[0])",
        "os.listdir(os.path.dirname(sys.argv[0]))",
        "def f(n, folder='.', *, deep): os.listdir(folder)",
        "def f(folder): os.walk(folder)\nf(folder='.')",
        "class A:\n def __init__(self, at): os.scandir(at)\nA('.')",
        "p.add_argument('-d', dest='where', default='.'); os.listdir(args.where)",
    ],
)
def test_a_script_that_lists_the_current_folder_gets_it(source):
    assert files(select(source)) == f"a.txt b[1] é.dat out/old {SALES} sales/notes"


def test_the_folders_that_a_computed_name_may_mean_are_named():
    assert set(select("os.listdir(f())").withheld) == {"out", "sales"}
    assert not select("for one in Path('sales').iterdir(): os.listdir(one)").withheld
    assert not select("ast.walk(tree)").withheld


def test_a_module_in_a_folder_on_the_path_names_files_too():
    Path("out/load.py").write_text("glob('sales/*.csv')")
    assert files(select("sys.path.append('out'); import load")) == f"out/load.py out/old {SALES}"


@pytest.mark.parametrize(
    ("words", "is_run"),
    [
        (["python3", "app.py"], True),
        (["/usr/bin/python3", "-m", "app"], True),
        (["./app.py"], True),
        (["sh", "-c", "python app.py | sort"], True),
        (["wc", "app.py"], False),
    ],
)
def test_the_scripts_that_a_command_runs_are_known(words, is_run):
    Path("app.py").write_text("import settings")
    Path("settings.py").touch()
    selection = Selection()
    selection.add_mentioned(mentions_of(words))
    assert selection.scripts == ({Path("app.py").absolute()} if is_run else set())


def test_a_model_brings_its_weights_and_a_missed_file_is_named():
    Path("a.txt.data").touch()
    selection = select("load('a.txt')")
    assert files(selection) == "a.txt a.txt.data"
    error = "No such file: '/node/scratch/7-6/job.2.9/sales/notes'"
    assert selection.hint(error).endswith("--with sales/notes")


def test_an_output_folder_arrives_empty_and_a_cache_whole():
    assert list(select("open(f'out/{n}', 'w')").files) == ["out"]
    assert files(select("if not os.path.exists('out'): os.mkdir('out')")) == "out/old"


def test_what_is_withheld_is_named_and_can_be_asked_for():
    Path(".gitignore").write_text("notes\n")
    Path("sales/far").symlink_to("../../far")
    Path("sales/secret").symlink_to("../.env")
    Path("sales/loop").symlink_to(".")
    Path("sales/near").symlink_to("../a.txt")
    os.mkfifo("sales/pipe")
    os.truncate("out/old", 100_000_001)
    selection = select("f('sales', '.env', 'out', '../far')")
    assert files(selection) == f"{SALES} sales/near"
    inside = [f"sales/{name}" for name in ("notes", "far", "secret", "loop", "pipe")]
    assert set(selection.withheld) == {".env", "out", "../far", *inside}
    assert all(name in "".join(selection.report()) for name in selection.withheld)
    assert selection.hint("cat: .env: No such file or directory").endswith("--with .env")
    asked = Selection()
    asked.add(Path(".env"))
    asked.add(Path("out"))
    asked.add_mentioned(mentions_of(["cat", ".env", "out"]))
    assert (files(asked), asked.report()) == (".env out/old", [])


def test_a_working_dir_names_what_it_cannot_take():
    Path("empty").mkdir()
    Path("linked").symlink_to("sales")
    said = []
    assert len(list(files_to_send(Path.cwd(), say=said.append))) == 7
    assert "empty (empty folder), linked (link)" in said[0]


def test_paths_with_backslashes_are_sent_from_windows_without_a_warning(monkeypatch):
    monkeypatch.setattr("swarm.trees.mentions.os", SimpleNamespace(sep="\\", path=os.path))
    selection = select(r"glob.glob(r'sales\*.csv')")
    assert "sales/1.csv" in selection.files
    assert selection.report()[1:] == []


@pytest.mark.parametrize(
    ("name", "text", "sent"),
    [
        ("list", "./sales/1.csv\r\nsales/2.csv\r\nsales/3.csv\r\n", f"list {SALES}"),
        ("list.csv", '\ufeffb[1] é.dat,3\n"a.txt",4\n../far,5\n.env,6', "a.txt b[1] é.dat list.csv"),
        ("list.txt", "sales/1.csv 0\nsales/2.csv 1", f"list.txt {SALES}"),
        ("sales/list.jsonl", '{"file": "1.csv"}\n{"file": "2.csv"}', f"{SALES} sales/list.jsonl"),
        ("prose.txt", "sales\nWe read a.txt, and/or\n./\n.", "prose.txt"),
    ],
)
def test_the_files_that_data_names_are_sent(name, text, sent):
    Path(name).write_text(text, encoding="utf-8")
    assert files(select(f"for line in open({name!r}): use(line)")) == sent


def test_listed_files_beyond_the_limit_stay_together(monkeypatch):
    monkeypatch.setattr("swarm.trees.selection.UNASKED_COUNT_MAX", 1)
    Path("list").write_text(SALES.replace(" ", "\n"))
    selection = select("open('list')")
    assert (files(selection), list(selection.withheld)) == ("list", ["sales"])


def test_the_cost_of_a_scan_is_bounded(tmp_path, monkeypatch):
    function = 'def f{0}(table):\n    name = "c{0}"\n    return table[name], len(name), name + ".x"\n'
    (tmp_path / "big.py").write_text("".join(map(function.format, range(1500))) + 'open("last.csv")')
    monkeypatch.chdir(tmp_path)
    mentions = mentions_of(["big.py"])
    assert "last.csv" in mentions.read
    assert mentions._steps < 300_000
