"""What describes or carries a user's project: declarations, scripts, archives and packages."""

import contextlib
import io
import json
import tarfile
import warnings
import zipfile
import zlib
from pathlib import Path
from unittest import mock

from swarm.client.packages import requirements
from swarm.client.packages.project_files import header_lines
from swarm.client.packages.pylock import read_pylock
from swarm.core.errors import ConfigError, DecodeError
from swarm.core.ids import JOB_ID_SIZE, NODE_ID_SIZE, object_path
from swarm.net.transfer.pack_deltas import delta_untrusted
from swarm.packages.locks import Lock, Plan, Wheel, read_lock
from swarm.packages.platforms import Platform
from swarm.packages.unpacking import unpack_wheel
from swarm.serialization.folders.archives import unpack_files
from swarm.serialization.folders.directories import read_directory, unpack_directory
from swarm.trees.ignore_files import IgnoreRules
from swarm.trees.layout import Layout, layout_untrusted
from swarm.trees.mentions import Mentions
from swarm.trees.originals import Original, pack_originals, read_originals
from swarm.wire.codec import pack, unpack_untrusted
from swarm.wire.facts import Completion, Output, digest_of
from swarm.wire.lent_calls import LentCalls
from swarm.wire.stacks import Delivery, Stack, packed_stack, stack_untrusted
from swarm.workspace import packs
from swarm.workspace.manifest import Entry, Header, Manifest, folder_name_untrusted, manifest_untrusted
from swarm.workspace.steps.dependencies import Dependencies
from swarm.workspace.steps.layers import layer_untrusted
from swarm.workspace.steps.old_records import graph_record_untrusted
from swarm.workspace.steps.records import StepRecord, step_records_untrusted
from tests.fuzz.mutation import MSGPACK
from tests.fuzz.target import empty_folder, reader, saved

REQUIREMENTS = b"""numpy[a]>=1.2,<3 ; python_version < "3.13"  # why
-r "more.txt"
-c file:more.txt
--index-url https://user:${WORD}@index.invalid/simple --find-links .
lab @ https://index.invalid/lab-1.0-py3-none-any.whl \\
    --hash=sha256:00
"""
HEADER = b'# /// script\n# requires-python = ">=3.11"\n# dependencies = [\n#  "rich>1",\n# ]\n# ///\n'
PYLOCK = b"""lock-version = "1.0"
created-by = "test"
[[packages]]
name = "lab"
version = "1.0"
marker = "sys_platform == 'linux'"
wheels = [{url = "https://index.invalid/lab-1.0-py3-none-any.whl", hashes = {sha256 = "00"}}]
"""
SCRIPT = b"""import os, sys, glob
from pathlib import Path
from . import b
here = Path(__file__).parents[0] / "in"
for n in ["a", "b"]:
    open(f"{here}/{n:>2}.csv"); open("%s.txt" % n, "w"); open("{}.x".format(n) + sys.argv[1])
glob.glob(os.path.join("d", "*.png")); here.with_suffix(".y").mkdir()
"""
SHELL = b'for f in in/*.csv; do sort "$f" \'a b\' --key=k.txt <x >>"out/${f%.csv}"; done # c\nmkdir -p o\n'
PI = Platform("3.11.2", "cp311", "linux", "aarch64", "manylinux_2_36")
LOCK = Lock([Plan(PI, [Wheel("lab-1.0-py3-none-any.whl", bytes(16), 9)], {"six": "1"}, ["pi"])], {"a": "why"})


def _text(data):
    return data.decode(errors="replace")


def _requirements(data):
    """Reads no other file, and lets pip build nothing."""
    path, read_text = saved(data, "requirements.txt"), requirements.read_text
    with (
        contextlib.chdir(path.parent),
        mock.patch.object(requirements, "read_text", lambda one: read_text(one) if one == path else "six"),
        mock.patch.object(requirements, "_built", mock.Mock(side_effect=ConfigError)),
    ):
        requirements.read_requirements(path)


def _mentions(data):
    mentions = Mentions(["a.txt"])
    with warnings.catch_warnings(action="ignore"):
        mentions.add_python(data, "jobs/job.py")
    mentions.evaluate()
    mentions.add_shell(_text(data))


def _ignored(data):
    root = saved(data, ".swarmignore").parent
    rules = IgnoreRules(root)
    return [rules.covers(name) for name in ("a.log", "build/x/é.o", "data/sales of 2024/march.final.csv")]


def _zip(files, compression=zipfile.ZIP_STORED):
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        for name, data in files.items():
            about = zipfile.ZipInfo(name)
            about.comment = b"mtime_ns=1700000000000000000"
            archive.writestr(about, data, compression)
    return packed.getvalue()


def _header(name, kind, target=""):
    member = tarfile.TarInfo(name)
    member.type, member.linkname, member.mtime = kind, target, 1
    return member.tobuf()


def _unpacked(unpack, data):
    around = empty_folder()
    try:
        unpack(io.BytesIO(data), around / "inside")
    finally:
        assert {one.name for one in around.iterdir()} <= {"inside"}


def _directory(data):
    blocks = [data[at : at + 512].ljust(512, b"\0") for at in range(0, len(data), 512)]
    data = b"".join(  # with right checksums, or no changed header would be read
        one[:148] + b"%06o\0 " % (256 + sum(one[:148] + one[156:])) + one[156:] if b"ustar" in one else one
        for one in blocks
    )
    read_directory(io.BytesIO(data))
    _unpacked(unpack_directory, data)


def _layout(data):
    layout = layout_untrusted(unpack_untrusted(data))
    for name in (layout.project, *layout.places) if layout.top else ():
        assert not name.startswith("/")
        assert ".." not in name.split("/")


def _task_record(data):
    if (record := graph_record_untrusted(zlib.compress(data))) is None:
        raise DecodeError("it is no record")
    assert all(isinstance(name, str) for name in (*record.dependencies.files, *record.dependencies.asked))
    assert all(one.change() for one in sorted({*record.dependencies.node_files}))


def _step_records(data):
    assert all(len(one.order) == 2 for one in step_records_untrusted(zlib.compress(data)))


def _layer(data):
    changes = layer_untrusted(b"content" + data + len(data).to_bytes(8, "little"))
    assert all(len(one.read()) == one.size for one in changes)


def _folder_name(data):
    name = folder_name_untrusted(zlib.compress(data))
    assert name not in ("", ".", "..")
    assert not {"/", "\0"} & set(name)


def _manifest(data):
    entries = manifest_untrusted(zlib.compress(data)).entries
    for path in map(Path, entries):
        assert not path.is_absolute()
        assert ".." not in path.parts
        assert all(entries[str(parent)].is_folder for parent in path.parents[:-1])


def _delta(data):
    delta = delta_untrusted(data)
    assert not Path(delta.base).is_absolute()
    assert ".." not in Path(delta.base).parts
    assert delta.new_bytes() + sum(size for _, _, size in delta.copies) == delta.size


def _lent_result(data):
    calls = LentCalls()
    calls.add({1: b"call"})
    calls.take_update_untrusted([unpack_untrusted(data)])
    assert calls.size <= len(b"call") + len(data)
    assert len(calls.bodies(bytes(JOB_ID_SIZE), [1])) == 1


def _chunks(data):
    pack = packs.Pack(io.BytesIO(data))
    for digest in list(pack.places):
        assert (chunk := pack.read(digest)) is None or digest_of(chunk) == digest


def _wheel(data):
    """The input is names and contents between NUL bytes: a changed archive would only fail its checksums."""
    parts = data.split(b"\0")
    files = {
        _text(name).lstrip("/") or "a": content
        for name, content in zip(parts[::2], parts[1::2], strict=False)
    }

    def unpack(source, prefix):
        with zipfile.ZipFile(source) as archive:
            unpack_wheel(archive, "lab-1-py3-none-any.whl", prefix, "lib")

    _unpacked(unpack, _zip(files))


WHEEL = (
    b"lab/a.py\0\0lab-1.data/scripts/run\0#!python\n\0lab-1.dist-info/RECORD\0lab/a.py,,\n\0"
    b"lab-1.dist-info/WHEEL\0Wheel-Version: 1.0\nRoot-Is-Purelib: true\n\0"
    b"lab-1.dist-info/entry_points.txt\0[console_scripts]\nlab = lab.a:main\n"
)
ENTRIES = {"a": Entry(0o40755), "a/é": Entry(0o100644, 3, 10**18), "b": Entry(0o120777, data=b"a")}
MANIFEST = zlib.decompress(Manifest(Header("/project"), ENTRIES, {bytes(16): 5}).packed())
LAYOUT = pack(list(Layout("/top/", "code", "/top", True, ("code", "data/a"), ("", "7"), ("data/a",))))
CHUNKS = packs.MAGIC + b"".join(packs.record_of(digest_of(one), one) for one in (b"abc", bytes(500)))
DELTA = json.dumps(["00", 90, object_path((bytes(JOB_ID_SIZE), 1, 0)), [[5, 0, 10], [20, 30, 40]]]).encode()
RESULT = Completion(
    1, 1, bytes(NODE_ID_SIZE), digest_of(b""), 0.5, [Output(digest_of(b"a"), 1, 0, b"a")], None
)
ZIPS = [_zip({"a/": b"", "a/b.py": b"x = 1\n" * 9}, zipfile.ZIP_DEFLATED)]
TARS = [
    _header("a/b", tarfile.REGTYPE) + _header("a/c", tarfile.SYMTYPE, "../a/b"),
    _header("é", tarfile.DIRTYPE) + _header("b", tarfile.REGTYPE) + _header("c", tarfile.LNKTYPE, "b"),
]
ORIGINALS = pack_originals({"a/b": Original(bytes(16), 3)}).encode()
DEPENDENCIES = Dependencies(
    "pi", files={"a": [[1, 2], b"1", False, True, False]}, sought=["*"], node_files=[["sh", "/bin", "1"]]
)
TASK_RECORD = pack([list(DEPENDENCIES), False, ["b"]])

PROJECT_TARGETS = [
    reader("task-record", _task_record, [TASK_RECORD], (DecodeError,), MSGPACK),
    reader(
        "step-records",
        _step_records,
        [pack([list(StepRecord((1, 0), (0,), "a", "a")[:-1])])],
        (DecodeError,),
        MSGPACK,
    ),
    reader(
        "layer", _layer, [pack([[[0, 0], "a", 0, 0o644, 0, 7, b"digest", [], 0]])], (DecodeError,), MSGPACK
    ),
    reader(
        "stack",
        stack_untrusted,
        [packed_stack(Stack(5, 1, 7), [Delivery(2, 1, b"token", b"digest", 2)])],
        (DecodeError,),
        MSGPACK,
    ),
    reader("folder-name", _folder_name, [MANIFEST], (), MSGPACK),
    reader("manifest", _manifest, [MANIFEST], (DecodeError,), MSGPACK),
    reader("layout", _layout, [LAYOUT], (DecodeError, TypeError, ValueError), MSGPACK),
    reader("pack-delta", _delta, [DELTA], (ValueError,)),
    reader("lent-result", _lent_result, [pack(RESULT.to_wire())], (DecodeError,), MSGPACK),
    reader("chunk-pack", _chunks, [CHUNKS], ()),
    reader("requirements", _requirements, [REQUIREMENTS]),
    reader("script-header", lambda data: header_lines(_text(data), None), [HEADER]),
    reader("pylock", lambda data: read_pylock(_text(data), Path("pylock.toml")), [PYLOCK]),
    reader("mentions", _mentions, [SCRIPT, SHELL], ()),
    reader(
        "ignore-file", _ignored, [b"*.log\n!/keep.log\nbuild/**/[!a-c]?.o\n\\#x\\ \n**/a*a*[[:digit:]]/\n"]
    ),
    reader("code-archive", lambda data: _unpacked(unpack_files, data), ZIPS, (zipfile.BadZipFile, OSError)),
    reader("directory", _directory, TARS, (ValueError, OSError)),
    reader("wheel", _wheel, [WHEEL], (ValueError, OSError)),
    reader("originals", lambda data: read_originals(_text(data)), [ORIGINALS], ()),
    reader(
        "lock",
        lambda data: read_lock(data).plan_for("pi", PI, {"six": "1"}),
        [LOCK.packed()],
        (DecodeError,),
        MSGPACK,
    ),
]
