"""Files arrive when a task opens them, on boards that see nothing of the laptop's disk."""

from __future__ import annotations

import contextlib
import json
import os
import shutil
import signal
import sqlite3
import time

import pytest

from tests.mesh_processes import finished, wait_for
from tests.netns.household import Household, needs_household

pytestmark = needs_household()


def test_a_database_names_the_ten_photos_that_travel(house):
    (house.work / "shots").mkdir()
    for number in range(5000):
        (house.work / f"shots/{number}.jpg").write_bytes(os.urandom(4000))
    with contextlib.closing(sqlite3.connect(house.work / "album.db")) as database, database:
        database.execute("create table best (path)")
        database.executemany("insert into best values (?)", [[f"shots/{number}.jpg"] for number in range(10)])
    script = """
        import sqlite3, zlib
        for (path,) in sqlite3.connect("album.db").execute("select path from best"):
            print(zlib.crc32(open(path, "rb").read()))
    """
    house.write("best.py", script)
    before = sum(board.received_bytes() for board in house)
    assert house.sh("swarm submit best.py")[0] == house.sh("python best.py")[0]
    assert sum(board.received_bytes() for board in house) - before < 5000 * 4000 / 5


def test_a_pool_uses_absolute_paths_of_its_script_and_modules(house):
    house.write(
        "places.py",
        "from pathlib import Path\nOUT = Path(__file__).parent / 'out'\ndef place(name): return OUT / name",
    )
    for name in ("in/a", "in/b", "out/old"):
        house.write(name, name).chmod(0o444)
    script = """
        import pathlib, places, swarm
        HERE = pathlib.Path(__file__).resolve().parent
        def shout(path):
            places.place(path.name).write_text(path.read_text().upper())
            return places.place(path.name), path.relative_to(HERE)
        with swarm.MeshExecutor(workspace=True) as pool:
            for made, name in pool.map(shout, sorted(HERE.glob("in/*"))):
                print(made.read_text(), name)
    """
    house.write("pool.py", script)
    with house.boards_work():
        assert house.sh("python pool.py")[0] == "IN/A in/a\nIN/B in/b\n"


def test_a_setuid_program_and_one_that_hides_its_memory_get_their_files(house):
    house.write("x", "content")
    start = "import ctypes, os, subprocess\n"
    house.write("hides.py", start + "ctypes.CDLL(None).prctl(4, 0)\nprint(open(chr(120)).read())")
    assert house.sh("swarm submit hides.py")[0] == "content\n"
    with contextlib.ExitStack() as undo:
        for board in house:
            program = board.host.folder / ".host/id"
            shutil.copy("/usr/bin/id", program)
            undo.callback(program.unlink)
            os.chown(program, 12345, -1)
            program.chmod(0o4755)
        house.write(
            "id.py", start + "subprocess.run('~/.host/id -u', shell=True)\nprint(open(chr(120)).read())"
        )
        assert house.sh("swarm submit id.py")[0] == "12345\ncontent\n"


def received(house, line):
    before = sum(board.received_bytes() for board in house)
    return house.sh(line)[0], sum(board.received_bytes() for board in house) - before


THUMBNAILS = """
    import multiprocessing, sys
    from pathlib import Path

    def shrink(photo):
        if not (small := Path.home() / "Thumbs" / photo.name).exists():
            small.write_bytes(photo.read_bytes()[::100])

    if __name__ == "__main__":
        (Path.home() / "Thumbs").mkdir(exist_ok=True)
        with multiprocessing.Pool() as pool:
            pool.map(shrink, [*map(Path, sys.argv[1:])] or sorted(Path.home().glob("Pictures/*.jpg")), 1)
"""
SUBMIT = "swarm submit --no-stdin --with ~/Pictures --save . --tree {} thumbs.py"
MAP = "swarm map --workspace --with ~/Pictures {} ~/Pictures/*.jpg -- python3 thumbs.py"


@pytest.mark.parametrize(
    "line",
    [
        "swarm python --remote --with ~/Pictures thumbs.py",
        *[one.format("") for one in (SUBMIT, MAP)],
        *[f"swarm attach $({one.format('--detach')})" for one in (SUBMIT, MAP)],
    ],
    ids=["python", "submit", "map", "detached submit", "detached map"],
)
def test_thumbnails_go_into_a_folder_beside_the_pictures(house, line):
    pictures, thumbs = house.client.folder / "Pictures", house.client.folder / "Thumbs"
    photos = {f"{number}.jpg": os.urandom(20_000) for number in range(6)}
    house.write("thumbs.py", THUMBNAILS)
    pictures.mkdir()
    try:
        for name, content in {**photos, "film.mov": os.urandom(8_000_000)}.items():
            (pictures / name).write_bytes(content)
        with house.boards_work():
            said, size = received(house, f"{line} 2>&1")
        assert {one.name: one.read_bytes() for one in thumbs.iterdir()} == {
            name: content[::100] for name, content in photos.items()
        }
        assert (size > 8_000_000, "on this computer" in said) == ("--detach" in line, False), said
    finally:
        shutil.rmtree(pictures)
        shutil.rmtree(thumbs, ignore_errors=True)


def test_a_folder_that_a_board_may_not_make_is_advised(house):
    drive = house.client.folder / "drive"
    house.write("job.py", "import os, sys\nos.makedirs(sys.argv[1])")
    drive.mkdir()
    try:
        assert f"add --with {drive};" in house.sh("swarm submit --no-stdin job.py ~/drive/out", code=1)[1]
    finally:
        drive.rmdir()


def test_a_second_detached_job_moves_only_what_has_changed(house):
    content, sizes = os.urandom(4_000_000), []
    for edit in (b"", b"a new line"):
        (house.work / "table").write_bytes(content[:999_999] + edit + content[999_999:])
        out, size = received(house, "swarm submit --id sums --command cksum table")
        assert out == house.sh("cksum table")[0]
        sizes.append(size)
    assert sizes[1] < sizes[0] / 3


@pytest.mark.soak
def test_a_fetch_outlasts_the_sleep_of_the_laptop_and_the_death_of_the_daemon():
    with Household(packages=("cronsim",)) as house:
        house.start()
        house.lab.limit("20mbit")
        (house.work / "x").write_bytes(os.urandom(20_000_000))
        house.write("sum.py", "import zlib\nprint(zlib.crc32(open(chr(120), 'rb').read()))")

        def fetched(board):
            return sum(
                path.stat().st_size for path in board.node.home.root.glob("environments/files-*/chunks")
            )

        submit = house.client.spawn("sh", "-c", "cd work; exec swarm submit --no-stdin sum.py")
        board = wait_for(lambda: next(filter(fetched, house), None), 60.0, "a fetch")
        submit.send_signal(signal.SIGSTOP)
        house.lab.unplug(house.client)
        wait_for(lambda: "computer: x" in json.dumps(board.node.ask("jobs")), 60.0, "a job that says why")
        time.sleep(25.0)  # until the board has given up its channel
        before = fetched(board)
        house.lab.plug(house.client)
        submit.send_signal(signal.SIGCONT)
        wait_for(lambda: fetched(board) > before, 60.0, "a fetch that goes on")
        os.kill(board.node.pid, signal.SIGKILL)
        assert fetched(board) < 20_000_000
        board.restart()
        assert finished(submit, 120.0)[:2] == (0, house.sh("python sum.py")[0])
