"""Packages arrive when they are imported, on nodes that have other ones than the client."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import textwrap

import pytest

from swarm.exec.isolation.sandbox import refusal
from tests.e2e.test_files import ALONE
from tests.leaks import without_leaks
from tests.mesh_processes import Host, agreed_leader, clean_environment, wait_for
from tests.wheels import make_wheel

CHECKER = "try:\n    from dates import VALUE\nexcept ImportError:\n    VALUE = 'fallback'"
REAL = """import os, sys
HERE = os.path.dirname(os.path.dirname(os.path.realpath(__file__)))
VALUE = HERE in map(os.path.realpath, sys.path), open(sys.prefix + "/share/real/data").read()
"""
SCREEN = """import ctypes, swarm
if swarm.this_task().node == "bare":
    ctypes.CDLL("libdrawing.so.1")
"""


def install(site, name, files=None, version="1.0", about="", tag="py3-none-any"):
    """Write a distribution as pip leaves it; INFO stands for its metadata folder."""
    files = {
        **(files or {f"{name}.py": f"VALUE = '{name} {version}'"}),
        "INFO/METADATA": f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{about}",
        "INFO/WHEEL": f"Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: {tag}\n",
    }
    info = f"{name}-{version}.dist-info"
    files["INFO/RECORD"] = "".join(f"{path},,\n" for path in [*files, "INFO/RECORD"]).replace("INFO", info)
    for path, text in files.items():
        place = (site / path.replace("INFO", info)).resolve()
        place.parent.mkdir(parents=True, exist_ok=True)
        place.write_text(text)


class Laptop:
    def __init__(self, root, invitation):
        self.site, self.work = root / "lib/python/site-packages", root / "work"
        self.work.mkdir()
        self.variables = clean_environment(SWARM_MESH=invitation, SWARM_HOME=str(root / "home"))
        self.variables |= {"PYTHONPATH": f"{self.site}:{root}/src", "PIP_NO_INDEX": "1"}

    def python(self, *words, code=0):
        done = subprocess.run(
            [sys.executable, *words],
            cwd=self.work,
            env=self.variables,
            input="",
            text=True,
            capture_output=True,
            timeout=200,
            check=False,
        )
        assert done.returncode == code, done.stderr
        return done.stdout.splitlines(), done.stderr

    def run(self, source, *words, code=0):
        """Run a program that has `mesh`, and `there` to print an expression whose imports no scan finds."""
        start = """
            import swarm
            mesh = swarm.connect()
            def there(text, node="bare"):
                future = mesh.submit(eval, text.replace("@", "__import__"), {}, tags=[f"node={node}"])
                print(future.exception() or future.result())
        """
        (self.work / "job.py").write_text(textwrap.dedent(start) + textwrap.dedent(source) + "\nmesh.close()")
        return self.python(*words, "job.py", code=code)


@pytest.fixture(scope="module")
def laptop(tmp_path_factory):
    board = tmp_path_factory.mktemp("board")
    install(board, "arrays", version="0.5")
    install(board, "camera", {"camera.py": "from arrays import VALUE"}, about="Requires-Dist: arrays\n")
    strict = ["--disk", "100M", *([] if refusal() else ["--sandbox", "isolated"])]
    with without_leaks(Host()) as host:
        invitation = "--new"
        for name, variables in {"bare": {}, "board": {"PYTHONPATH": str(board)}}.items():
            node = host.node(name, *ALONE, "--cores", "1", *(strict if name == "bare" else []))
            node.begin(invitation, environment=variables)
            invitation = node.wait_ready().get("invitation")
        wait_for(lambda: agreed_leader(host.nodes), 60.0, "two nodes that agree")
        made = Laptop(tmp_path_factory.mktemp("laptop"), node.ask("invite", {"client": True})["invitation"])
        for name in ("arrays", "dates", "child", "forked", "nested", "inner", "later", "unused"):
            install(made.site, name)
        install(made.site, "checker", {"checker.py": CHECKER}, about="Requires-Dist: dates; extra == 'a'\n")
        yield made


@pytest.mark.gate
def test_hidden_imports_in_tasks_children_and_actors(laptop):
    points = "[formats]\nheif = space.one:VALUE\n"
    install(laptop.site, "one", {"space/one.py": "VALUE = 1", "INFO/entry_points.txt": points})
    install(laptop.site, "two", {"space/two.py": ""})
    install(laptop.site, "real", {"real/__init__.py": REAL, "../../../share/real/data": "shared"})
    install(laptop.site, "paths", {"paths.pth": "below", "below/deep.py": "VALUE = 'deep'"})
    install(laptop.site, "boxes", {"boxes.py": "class Box: side = 3"})
    output, errors = laptop.run("""
        import multiprocessing, subprocess, sys
        from importlib import metadata
        there("@('checker').VALUE, @('real').VALUE, @('deep').VALUE")
        def children():
            with multiprocessing.get_context("fork").Pool(1) as pool:
                forked = pool.apply(eval, ["__import__('forked').VALUE"])
            code = "import child; print(end=child.VALUE)"
            return forked, subprocess.check_output([sys.executable, "-c", code], env={}, text=True)
        def about(name="unused"):
            points = [point.load() for point in metadata.entry_points(group="formats")]
            return points, metadata.version(name), metadata.packages_distributions()[name]
        print(*mesh.submit(children).result())
        print(mesh.submit(about).result() == about())
        class Actor:
            def side(self, box):
                return box.side
        actor = mesh.actor(Actor)
        import boxes
        print(actor.side(boxes.Box()).result())
    """)
    assert output == ["('dates 1.0', (True, 'shared'), 'deep')", "forked 1.0 child 1.0", "True", "3"]
    assert not [name for name in ("unused", "two", "warning") if name in errors]


def test_a_child_that_is_forked_while_a_package_arrives_can_import(laptop):
    install(laptop.site, "meanwhile")
    output, _ = laptop.run("""
        import os, signal, sys, threading, time
        def parent(name="meanwhile"):
            began = threading.Event()
            first = [True]
            def slow_import(event, args):  # the thread that brings packages imports modules of its own
                if threading.current_thread().name == "swarm-imports" and first and first.pop():
                    __import__("colorsys")
                elif event == "exec" and args[0].co_filename.endswith("colorsys.py") and not began.is_set():
                    began.set()
                    time.sleep(1)
            sys.modules.pop("colorsys", None)
            sys.addaudithook(slow_import)
            (importing := threading.Thread(target=__import__, args=[name])).start()
            assert began.wait(60)
            if not (pid := os.fork()):
                signal.alarm(20)
                os._exit(__import__("colorsys").rgb_to_hsv(7, 7, 7)[2])
            importing.join()
            return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        print(mesh.submit(parent).result())
    """)
    assert output == ["7"]


def test_scripts_their_tasks_and_console_scripts(laptop):
    points = "[console_scripts]\nsay-it = tool:main"
    install(laptop.site, "tool", {"tool.py": "def main(): print('said')", "INFO/entry_points.txt": points})
    source = """
        import checker, os
        print(checker.VALUE)
        there("@('nested').VALUE")
        os.system("say" + "-it")
        mesh.close()
        mesh = swarm.connect(workspace=True)
        there("@('inner').VALUE")
    """
    assert laptop.run(source, "-m", "swarm", "submit")[0] == ["dates 1.0", "nested 1.0", "said", "inner 1.0"]


def test_detached_work_has_the_extras_and_names_what_it_lacks(laptop):
    (laptop.work / "job.py").write_text("import checker\nprint(checker.VALUE)\nexec('import later')")
    job = json.loads("".join(laptop.python("-m", "swarm", "submit", "--detach", "--json", "job.py")[0]))[
        "job"
    ]
    output, errors = laptop.python("-m", "swarm", "attach", job, code=1)
    assert output == ["dates 1.0"]
    assert "`import later`" in errors


def test_work_with_an_id_names_a_caught_import_and_stays_one_job(laptop):
    install(laptop.site, "spare")
    hidden = f"exec({CHECKER.replace('dates', 'spare')!r}); print(VALUE)"
    (laptop.work / "once.py").write_text(hidden)
    output, errors = laptop.python("-m", "swarm", "submit", "--id", "a", "once.py")
    assert output == ["fallback"]
    assert "`import spare`" in errors
    source = f"""
        import networkx, trio, swarm.aio
        graph = networkx.DiGraph()
        graph.add_node("a", task=swarm.task(exec, {hidden!r}, {{}}))
        async def main():
            async with swarm.aio.connect() as mesh:
                job = mesh.run_graph(graph, id="b")
                print(job.id, await job.result())
        trio.run(main)
    """
    first, errors = laptop.run(source)
    assert "`import spare`" in errors
    install(laptop.site, "unrelated")
    assert laptop.run(source)[0] == first


def test_installing_and_editing_are_noticed(laptop):
    install(laptop.site, "moving")
    install(laptop.work / "new", "moving", version="2.00")
    source = laptop.work.with_name("src")
    editable = json.dumps({"url": source.parent.as_uri(), "dir_info": {"editable": True}})
    install(laptop.site, "lab", {"lab.pth": str(source), "INFO/direct_url.json": editable})
    source.mkdir()
    (source / "lab.py").write_text("VALUE = 1")
    both = """there("@('moving').VALUE, @('lab').VALUE")"""
    output, _ = laptop.run(f"""
        import shutil, time
        {both}
        shutil.rmtree("{laptop.site}/moving-1.0.dist-info")
        shutil.copytree("new", "{laptop.site}", dirs_exist_ok=True)
        time.sleep(1)
        {both}
    """)
    (laptop.site / "moving.py").write_text("VALUE = 'edited'")
    output += laptop.run(both)[0]
    (source / "lab.py").write_text("VALUE = 2")
    output += laptop.run(both)[0]
    assert output == ["('moving 1.0', 1)", "('moving 2.00', 1)", "('edited', 1)", "('edited', 2)"]


def test_a_module_of_the_node_keeps_its_dependencies(laptop):
    output, errors = laptop.run("""
        there("@('camera').VALUE", "board")
        def both():
            import arrays, camera
            return camera.VALUE
        print(mesh.submit(both, tags=["node=board"]).result())
    """)
    assert output == ["arrays 0.5"] * 2
    assert "arrays 0.5" in errors
    assert laptop.run("""there("@('arrays').VALUE", "board")""")[0] == ["arrays 1.0"]


def test_tasks_leave_a_node_that_cannot_load_a_package(laptop):
    install(laptop.site, "screen", {"screen.py": SCREEN})
    output, errors = laptop.run("""
        import screen, time
        def where():
            time.sleep(0.2)
            return screen and swarm.this_task().node
        print("libdrawing" in str(mesh.submit(where, tags=["node=bare"]).exception()))
        print(*set(mesh.gather([mesh.submit(where) for _ in range(4)])))
    """)
    assert output == ["True", "board"]
    assert [line for line in errors.splitlines() if "bare is left out" in line and "libdrawing" in line]


def test_an_import_that_cannot_work_is_named_even_if_it_is_caught(laptop):
    install(laptop.site, "modern", about="Requires-Python: >=4\n")
    install(laptop.site, "careful", {"careful.py": CHECKER.replace("dates", "modern")})
    for _ in range(2):
        output, errors = laptop.run("""there("@('careful').VALUE")""")
        assert output == ["fallback"]
        assert len([line for line in errors.splitlines() if "modern" in line]) == 1


def test_imports_that_only_register(laptop):
    install(laptop.site, "image", {"image.py": "READERS = {}\ndef image(kind): return READERS[kind]"})
    install(laptop.site, "heif", {"heif.py": "import image\nimage.READERS['heif'] = 1"})
    install(laptop.site, "avif", {"avif.py": "import image\ndef register(): image.READERS['avif'] = 2"})
    output, _ = laptop.run("""
        import avif, heif
        from image import image
        avif.register()
        print(mesh.submit(lambda: image("heif")).result())
        print(mesh.submit(lambda: image("avif")).result())
        print(mesh.submit(lambda: __import__("avif").register() or image("avif")).result())
    """)
    assert output == ["1", "2", "2"]


def test_maps_quorums_streams_limits_and_commands(laptop):
    for name in ("mapped", "limited", "commanded"):
        install(laptop.site, name)
    output, _ = laptop.run("""
        def late(name):
            return eval(f"__import__({name!r}).VALUE")
        def items():
            yield late("mapped")
        print(mesh.submit(late, "limited", memory="200M", disk="1M").result())
        print(*set(mesh.gather(mesh.map(late, ["mapped"] * 300))))
        print(mesh.options(quorum=2, compare=lambda a, b: a == b).submit(late, "mapped").result())
        print(*mesh.submit(list, swarm.task(items).stream()).result())
    """)
    (laptop.work / "commanded.txt").touch()
    command = ["python", "-c", "import sys; print(__import__(sys.argv[1]).VALUE)", "{.}"]
    output += laptop.python("-m", "swarm", "map", "commanded.txt", "--", *command)[0]
    assert output == ["limited 1.0", *["mapped 1.0"] * 3, "commanded 1.0"]


def test_a_package_arrives_during_the_transaction_of_a_pool(laptop):
    install(laptop.site, "pooled")
    source = """
        import multiprocessing, os
        def late(name):
            return __import__(name.lower()).VALUE
        if __name__ == "__main__":
            with multiprocessing.Pool() as pool:
                print(*set(pool.map(late, ["POOLED"] * 8, 1)))
    """
    (laptop.work / "job.py").write_text(textwrap.dedent(source))
    output, errors = laptop.python("-m", "swarm", "python", "--remote", "job.py")
    assert (output, "% of the work" in errors) == (["pooled 1.0"], True), errors


def test_named_requirements_stay_and_other_imports_arrive(laptop):
    wheel = make_wheel(laptop.work.with_name("wheels"), "dates", "0.1", source="VALUE = 'pinned'")
    install(laptop.site, "demanding", about="Requires-Dist: dates>=1\n")
    output, _ = laptop.run(f"""
        mesh.close()
        mesh = swarm.connect(environment={{"requirements": ["{wheel}"]}})
        there("@('checker').VALUE")
        there("@('demanding').VALUE")
    """)
    assert output[0] == "pinned"
    assert "dates>=1" in output[1]


def test_a_package_without_room_leaves_nothing_behind(laptop):
    install(laptop.site, "huge", {"huge/__init__.py": "", "huge/data": ""})
    os.truncate(laptop.site / "huge/data", 120_000_000)
    output, _ = laptop.run("""
        there("@('huge')")
        there("@('glob').glob(@('sys').prefix + '/../*/lib/*/*/huge*'), @('dates').VALUE")
    """)
    assert "no room" in output[0]
    assert output[1:] == ["([], 'dates 1.0')"]


def test_listed_plugins_and_modules_without_metadata(laptop):
    install(laptop.site, "plug_a")
    install(laptop.site, "plug_b", {"plug_b/__init__.py": "VALUE = 'b'"})
    install(laptop.site, "linked", {"linked.pth": "../beside"})
    for name in ("left", "right"):
        install(laptop.site, name, {f"parts/{name}.py": f"VALUE = '{name}'"})
    laptop.site.with_name("beside").mkdir()
    laptop.site.with_name("beside").joinpath("plug_c.py").write_text("VALUE = 'c'")
    (laptop.site / "plug_d.py").write_text("VALUE = 'd'")
    output, _ = laptop.run(f"""
        import importlib, pkgutil, site
        site.addsitedir("{laptop.site}")
        def plugins():
            import parts.left
            found = [one for one in pkgutil.iter_modules() if one.name.startswith("plug_")]
            found += pkgutil.iter_modules(parts.__path__, "parts.")
            return {{importlib.import_module(one.name).VALUE: one.ispkg for one in found}}
        print(mesh.submit(plugins).result() == plugins(), len(plugins()))
    """)
    assert output == ["True 6"]
