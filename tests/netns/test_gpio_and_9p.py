"""Another board's pins through gpiozero, and the mesh through 9P, from a client that shares no folder."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import stat
import struct
from pathlib import Path

import pytest

from swarm.cli.ninep.messages import pack_text
from tests.mesh_processes import finished, finished_well, wait_for
from tests.netns.boards import Boards, needs_boards
from tests.ninep_client import Raw, connected

pytest.importorskip("gpiozero")
plan9 = pytest.importorskip("pyroute2.plan9.client")
pytestmark = [needs_boards(), pytest.mark.slow]

EXAMPLES = Path(__file__).parents[2] / "examples"

# Mock pins live in one process. These also write their direction to a file, as hardware outlives a process.
WIRED = """
from pathlib import Path
from gpiozero.pins.mock import MockConnectedPin, MockFactory, MockPWMPin

class Pin(MockPWMPin):
    def _set_function(self, value):
        super()._set_function(value)
        (Path(__file__).parent / self.info.name).write_text(value)

class Factory(MockFactory):
    def __init__(self):
        super().__init__(pin_class=Pin)
        super().pin(22, MockConnectedPin, input_pin=super().pin(23))
        super().pin(10, MockConnectedPin, input_pin=super().pin(9))

    def pin(self, name):
        info = next(self.board_info.find_pin(name))[1]
        return self.pins.get(info) or super().pin(name)
"""

DEVICES = """
import threading
from gpiozero import LED, PWMLED, Button, Device, GPIOZeroError, MCP3008

wire, lamp, button, pressed = LED(22), LED(5), Button(23, pull_up=False), threading.Event()
button.when_pressed = lambda: (lamp.on(), pressed.set())
wire.on()
assert pressed.wait(20) and lamp.is_lit and button.is_pressed and button.active_time >= 0
dim = PWMLED(18, frequency=200, initial_value=0.25)
assert (dim.value, dim.frequency) == (0.25, 200)
with Device.pin_factory.spi() as bus:
    assert bus.transfer([0xA5, 3]) == [0xA5, 3]
    assert "clock_pin='GPIO11'" in repr(bus) and "select_pin='GPIO8'" in repr(bus)
assert repr(bus) == "SPI(closed)"
channels = [MCP3008(0), MCP3008(1)]
assert [channel.raw_value for channel in channels] == [0, 0]
lamp.close()
assert not LED(5).is_lit
dim.blink(0.01, 0.01)
for pin in (99, 27):
    try:
        LED(pin)
    except GPIOZeroError as error:
        print(type(error).__name__, error)
"""

HOLD = "from gpiozero import LED\nled = LED(17, initial_value=True)\nprint('on')\ninput()"
TASK = """
with swarm.connect(name="in-c") as mesh:
    command = ["sh", "-c", "printf output > $PINS/GPIO17; exec sleep 600"]
    mesh.submit_task(swarm.program(command, resources={"gpio:17": 1})).result()
"""


@pytest.fixture(scope="module")
def boards():
    with Boards(2, cpu=None, mbit=None) as made:
        pins = made[1].host.folder / "pins"
        (pins / "wired-1.dist-info").mkdir(parents=True)
        (pins / "wired-1.dist-info" / "METADATA").write_text("Name: wired\nVersion: 1\n")
        (pins / "wired-1.dist-info" / "entry_points.txt").write_text(
            "[gpiozero_pin_factories]\nwired = wired:Factory"
        )
        (pins / "wired.py").write_text(WIRED)
        made[1].host.prefix += ["env", "GPIOZERO_PIN_FACTORY=wired", f"PYTHONPATH={pins}", f"PINS={pins}"]
        made[1].node.options += ["--resource", "gpio:2..26"]
        made.client.prefix += ["env", "GPIOZERO_PIN_FACTORY=swarm", "SWARM_GPIO_NODE=n1"]
        made.start()
        yield made


def wait_direction(boards, pin, direction):
    file = boards[1].host.folder / "pins" / f"GPIO{pin}"
    wait_for(lambda: file.exists() and file.read_text() == direction, 60, f"GPIO{pin} as {direction}")


def refusal_of_blink(boards):
    code, _, error = finished(boards.spawn((EXAMPLES / "blink.py").read_text()))
    assert code == 1
    return error.splitlines()[-1]


@pytest.mark.gate
def test_unchanged_programs_use_edges_pwm_and_spi(boards):
    assert boards.run((EXAMPLES / "blink.py").read_text()).split() == ["on", "off"] * 3
    code, output, error = finished(boards.spawn(DEVICES))
    assert (code, error) == (0, ""), error
    assert output.splitlines() == [
        f"PinInvalidPin node n1 has no GPIO pin 99; use one of {', '.join(map(str, range(2, 27)))}",
        (
            "PinInvalidPin node n1 does not offer GPIO27; choose another pin, or start the node with "
            "--resource gpio:27"
        ),
    ]
    wait_direction(boards, 18, "input")


def test_a_wrong_node_is_named(boards):
    source = "import os, gpiozero\nos.environ['SWARM_GPIO_NODE'] = {!r}\ngpiozero.LED(2)"
    assert "node n0 offers no GPIO pins" in finished(boards.spawn(source.format("n0")))[2]
    assert (
        "'cellar'; set it to the name or ID of one of n1"
        in finished(boards.spawn(source.format("cellar")))[2]
    )


def test_a_pin_has_one_owner_and_is_reset_when_that_is_lost(boards):
    program = boards.spawn(HOLD)
    assert program.stdout.readline() == "on\n"
    wait_direction(boards, 17, "output")
    assert "GPIO17 of n1 is not free: program" in refusal_of_blink(boards)
    program.kill()
    wait_direction(boards, 17, "input")

    task = boards.spawn(TASK)
    wait_direction(boards, 17, "output")
    refusal = refusal_of_blink(boards)
    assert "GPIOPinInUse: GPIO17 of n1 is not free: in-c of " in refusal
    boards.command(*refusal.split("`")[1].split()[1:])
    wait_direction(boards, 17, "input")
    assert finished(task)[0] == 1


MANY = """
from gpiozero import LED
leds = [LED(pin, initial_value=True) for pin in [*range(2, 9), *range(11, 22)]]
print("on")
input()
leds[13].close()
input()
"""


def test_one_process_holds_all_pins_and_a_task_gets_one_that_is_closed(boards):
    def rows(what):
        return boards[1].node.ask(what)

    program = boards.spawn(MANY)
    assert program.stdout.readline() == "on\n"
    (driver,) = [row["pid"] for row in rows("processes") if row["state"] == "running"]
    file = boards[1].host.folder / "pins/GPIO17"
    task = boards.spawn(TASK.replace("printf output", "printf task"))
    (job,) = wait_for(
        lambda: [row["job"] for row in rows("jobs") if row["name"] == "in-c" and row["state"] == "running"]
    )
    assert driver in refusal_of_blink(boards)
    assert file.read_text() == "output"
    print(file=program.stdin, flush=True)
    wait_direction(boards, 17, "task")
    boards.command("actors", "stop", driver)
    wait_direction(boards, 21, "input")
    assert file.read_text() == "task", "only the pins that it still held are reset"
    boards.command("cancel", job)
    wait_direction(boards, 17, "input")
    finished(task)
    finished(program)


@pytest.fixture(scope="module")
def served(boards):
    path = boards.client.folder / "9p"
    server = boards.client.swarm("9p", "--socket", str(path))
    assert "serving" in server.stdout.readline()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    yield path
    server.send_signal(signal.SIGTERM)
    assert "Traceback" not in finished(server)[2]
    assert not path.exists()


def stock(path, name, data=None):
    """Read or write a file with the client of pyroute2."""

    async def use():
        with connected(path) as link:
            client = plan9.Plan9ClientSocket(use_socket=link)
            try:
                await client.start_session()
                fid = await client.fid(name)
                return (
                    bytes((await client.read(fid))["data"]) if data is None else await client.write(fid, data)
                )
            finally:
                client.close()

    return asyncio.run(use())


@pytest.mark.gate
def test_a_stock_client_pauses_a_node_and_drives_a_pin(boards, served):
    assert json.loads(stock(served, "nodes/n0/status"))["name"] == "n0"
    node = boards[0].node
    stock(served, "nodes/n0/ctl", b"pause\n")
    assert node.ask("policy")["mode"] == "never"
    stock(served, "nodes/n0/ctl", b"resume\n")
    assert node.ask("policy")["mode"] == "auto"
    node.ask("pause")
    with pytest.raises(Exception, match="Permission denied"):
        stock(served, "nodes/n0/ctl", b"resume\n")
    node.ask("resume")
    with pytest.raises(Exception, match="Invalid argument"):
        stock(served, "nodes/n0/ctl", b"explode\n")

    assert stock(served, "nodes/n1/gpio/23") == b"0\n"
    stock(served, "nodes/n1/gpio/6", b"1\n")
    wait_direction(boards, 6, "output")
    assert stock(served, "nodes/n1/gpio/6") == b"1\n"
    stock(served, "nodes/n1/gpio/6", b"in\n")
    wait_direction(boards, 6, "input")


def test_jobs_are_read_and_killed(boards, served):
    words = ["sh", "-c", "echo said {}; echo made {} > out.txt"]
    job = boards.command("map", "--detach", "--range", "1..2", "--", *words).split()[0]
    wait_for(lambda: json.loads(stock(served, f"jobs/{job}/status"))["state"] == "done", 60, "the end")
    assert stock(served, f"jobs/{job}/stdout") == b"said 1\nsaid 2\n"
    assert stock(served, f"jobs/{job}/results/2/out.txt") == b"made 2\n"
    job = boards.command("submit", "--detach", "--command", "--", "sleep", "600").split()[0]
    stock(served, f"jobs/{job}/ctl", b"kill\n")
    # An end is shown once the job's keepers have it on disk.
    wait_for(lambda: json.loads(stock(served, f"jobs/{job}/status"))["state"] != "running", 60, "the end")
    assert json.loads(stock(served, f"jobs/{job}/status"))["state"] == "cancelled"


def test_files_are_written_and_folders_are_listed_in_whole_entries(boards, served):
    with connected(served) as link:
        raw = Raw(link)
        assert raw.names() == ["nodes", "jobs", "files"]
        assert raw.names("nodes", "n1", "..", "n1", "gpio") == [str(pin) for pin in range(2, 27)]
        fid = raw.walk("files")
        raw.ask(114, fid + pack_text("é t.txt") + struct.pack("<IB", 0o644, 1))
        for offset, data in [(3, b"def"), (0, b"abc")]:
            raw.ask(118, fid + struct.pack("<QI", offset, 3) + data)
        assert boards.command("fs", "cat", "/é t.txt") == "abcdef"
        raw.ask(120, fid)
        fid, writer = raw.walk("files", "é t.txt"), raw.walk("files", "é t.txt")
        raw.ask(112, writer + b"\1")
        raw.ask(126, writer + bytes(4) + b"\xff" * 31 + bytes(8) + pack_text("") * 4)  # ftruncate
        raw.ask(118, writer + struct.pack("<QI", 0, 2) + b"xy")
        raw.ask(126, fid + bytes(4) + b"\xff" * 39 + pack_text("new") + pack_text("") * 3)
        raw.ask(120, writer)
        assert (raw.names("files"), stock(served, "files/new")) == (["new"], b"xy")
        raw.ask(122, fid)
        assert raw.names("files") == []
        with pytest.raises(OSError, match="No such file or directory"):
            raw.walk("etc")
        with pytest.raises(OSError, match="Protocol error"):
            raw.ask(116, b"short")
        assert raw.ask(108, b"\7\0") == b""
        link.sendall(b"GET / HTTP/1.1\r\n\r\n")
        assert link.recv(1) == b""


def test_a_path_that_is_taken_is_left_alone(boards, served):
    code, _, error = finished(boards.client.swarm("9p", "--socket", os.fspath(served)))
    assert (code, "it exists; choose another path" in error) == (2, True)
    assert stock(served, "nodes/n0/ctl") == b"pause resume\n"
    assert finished_well(boards.client.swarm("9p", "--help"))
