"""What the calls of a generated program do. Each part has one outcome, whatever the order of its calls.

In Python, a part has the call's number `i`, its input file `source`, a new name `target`, and the folders
`inputs` and `out`. In the shell these are `$i` and so on. `out` starts with `all.rows` and with `old/I.txt`
for each call. The lines of `*.rows`, and printed ones that begin with "call", may come in any order.
"""

from __future__ import annotations

from typing import NamedTuple


class Part(NamedTuple):
    """Code for each call, and what else the program needs for it.

    Attributes:
        call: the body of a function, or lines of shell.
        top: module-level code.
        start: for the workers' initializer.
        before, ready, between, after: for the main program, around making the pool, its calls and its end.
        needs: "process" if calls must belong to one program, "pool" if to a standard pool that is joined,
            and "workers" if all its workers must last from its start to its end.
        is_idempotent: whether a call may be interrupted and run again.
        unlike: the program by which a board would give another answer, or one of `UNTRACED`.
        refusal: a name in the error with which swarm may refuse it.
        lacks: likewise, of a secret or a file in `~`, but only if the work cannot move to the laptop.
        weight: how often it is drawn.
    """

    call: str
    is_shell: bool = False
    top: str = ""
    start: str = ""
    before: str = ""
    ready: str = ""
    between: str = ""
    after: str = ""
    needs: str = ""
    is_idempotent: bool = True
    unlike: str = ""
    refusal: str = ""
    lacks: str = ""
    weight: float = 1.0


SECRET_VARIABLE = "SHOP_API_TOKEN"
UNTRACED = ("python", "clock")
"""Differences of a board that leave no sign in a call. Only a comparison with the laptop finds them."""


def once(call, **more):
    return Part(call, is_idempotent=False, **more)


def shell(call, **more):
    return Part(call, is_shell=True, **more)


READS = {
    "read": Part("return source.read_text()"),
    "digest": Part(
        "with source.open('rb') as file:\n    return hashlib.file_digest(file, 'md5').hexdigest()"
    ),
    "stat": Part("found = source.stat()\nreturn found.st_size, int(found.st_mtime), oct(found.st_mode)"),
    "glob": Part("return sorted(path.name for path in inputs.glob(f'*{i}.txt'))"),
    "walk": Part("return sorted((len(folders), len(files)) for _, folders, files in os.walk(inputs))"),
    "scandir": Part(
        "return sum(one.stat().st_size for one in os.scandir(inputs) if one.name.endswith('.txt'))"
    ),
    "exists": Part("return source.exists(), (inputs / 'absent').exists(), os.access(source, os.X_OK)"),
    "mmap": Part(
        "with source.open('rb') as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data:\n"
        "    return data[:9]"
    ),
    "descriptor": Part(
        "folder = os.open(inputs, os.O_RDONLY)\nfile = os.open(source.name, os.O_RDONLY, dir_fd=folder)\n"
        "data = os.pread(file, 5, 2)\nos.close(file), os.close(folder)\nreturn data"
    ),
    "chdir": Part("with contextlib.chdir(inputs):\n    return Path(source.name).read_text()", needs="pool"),
    "linecache": Part("return linecache.getline(str(source), 2)"),
    "resolve": Part("return str(source.resolve())", weight=0.5),
    "write-path": Part("target.write_text(str(source.resolve()))", weight=0.25),
    "pickle-path": Part(
        "target.write_bytes(pickle.dumps(str(source.resolve()), 4))", refusal=".out", weight=0.25
    ),
    "follow-link": Part("return (inputs / 'latest').read_text(), os.readlink(inputs / 'latest')"),
    "fallback": Part(
        "try:\n    return (inputs / f'{2 * i}.txt').read_text()\nexcept FileNotFoundError:\n"
        "    return 'default'"
    ),
    "library-settings": Part(
        "return (Path.home() / '.config/matplotlib/matplotlibrc').read_text()", lacks="matplotlibrc"
    ),
    "fonts": Part("return [len(path.read_bytes()) for path in Path.home().glob('.fonts/*')]", lacks="fonts"),
    "library-model": Part(
        "cache = Path.home() / '.cache/huggingface'\nwith contextlib.suppress(OSError):\n"
        "    (cache / 'token').read_text()\nreturn (cache / 'hub/models--tiny/weights').read_text()",
        lacks="huggingface",
    ),
    "made-by-main": Part(
        "return (out / 'table.txt').read_text()",
        before="(out / 'table.txt').write_text('made by the program')",
        needs="process",
    ),
}

WRITES = {
    "write": Part("target.write_text(source.read_text().upper())", weight=2),
    "overwrite": Part("(out / 'old' / source.name).write_text(f'new {i}')", weight=2),
    "same-size": once("source.write_bytes(source.read_bytes().swapcase())"),
    "same-time": once(
        "was = source.stat()\nsource.write_bytes(source.read_bytes().swapcase())\n"
        "os.utime(source, ns=(was.st_atime_ns, was.st_mtime_ns))"
    ),
    "append": once("with open(out / 'all.rows', 'a') as file:\n    file.write(f'row {i}\\n')", weight=2),
    "append-new": once(
        "with open(out / 'new.rows', 'a', newline='') as file:\n    csv.writer(file).writerow([i, 'a,b'])"
    ),
    "append-equal": once("with open(out / 'all.rows', 'a') as file:\n    file.write('one more\\n')"),
    "atomic": once(
        "with tempfile.NamedTemporaryFile('w', dir=out, delete=False) as file:\n    file.write(str(i))\n"
        "os.replace(file.name, target)"
    ),
    "exclusive": once("with open(target, 'x') as file:\n    file.write(str(i))"),
    "update": Part("with source.open('r+b') as file:\n    file.seek(2)\n    file.write(b'##')"),
    "truncate": Part("os.truncate(source, 4)"),
    "sparse": Part("with target.open('wb') as file:\n    file.seek(100_000)\n    file.write(b'end')"),
    "touch": Part("target.touch()"),
    "remove": once("target.write_bytes(source.read_bytes()[::-1])\nsource.unlink()"),
    "remove-old": Part("(out / 'old' / source.name).unlink(missing_ok=True)", weight=2),
    "move": once("shutil.move(source, target)"),
    "swap": once(
        "old = out / 'old' / source.name\nsource.rename(target), old.rename(source), target.rename(old)"
    ),
    "copy": Part("shutil.copy2(source, target)\nreturn int(target.stat().st_mtime)"),
    "keep-time": Part(
        "shutil.copy2(source, target)",
        after="print({int(path.stat().st_mtime) for path in out.glob('*.out')})",
        needs="process",
    ),
    "copytree": Part("shutil.copytree(inputs / 'album', target, dirs_exist_ok=True)"),
    "rename-folder": once(
        "draft = out / f'draft{i}'\ndraft.mkdir()\n(draft / 'page').write_text(str(i))\ndraft.rename(target)"
    ),
    "file-to-folder": once("source.unlink()\nsource.mkdir()\n(source / 'page').write_text(str(i))"),
    "makedirs": Part(
        "folder = out / f'group{i % 3}' / 'deep'\nos.makedirs(folder, exist_ok=True)\n"
        "(folder / str(i)).write_text('x')"
    ),
    "empty-folder": Part("target.mkdir(exist_ok=True)"),
    "clear-first": Part(
        "(out / 'old' / f'{i}.new').write_text(str(i))",
        before="shutil.rmtree(out / 'old', ignore_errors=True)\nos.makedirs(out / 'old')",
        needs="process",
    ),
    "chmod": Part("target.write_text('#!/bin/sh')\ntarget.chmod(0o750)"),
    "chmod-input": Part("source.chmod(0o755)"),
    "symlink": once("target.symlink_to(f'old/{i}.txt')"),
    "hard-link": once("os.link(source, target)"),
    "odd-name": Part("(out / f\"-{i} caf\\u00e9's [1]*.txt\").write_text('\\u00e9\\r\\n')"),
    "hidden-name": Part("(out / f'.done{i}').write_text('yes')"),
    "skip-done": once("if not (out / 'old' / f'{2 * i}.txt').exists():\n    target.write_text('missing')"),
    "scratch": Part(
        "with tempfile.TemporaryDirectory() as folder:\n    shutil.move(shutil.copy(source, folder), target)"
    ),
    "zip": Part("with zipfile.ZipFile(target, 'w') as archive:\n    archive.write(source, source.name)"),
    "fileinput": once(
        "with fileinput.FileInput(source, inplace=True) as lines:\n    for line in lines:\n"
        "        print(i, line, end='')",
        needs="pool",
    ),
    "large-file": Part("target.write_bytes(random.Random(i).randbytes(3_000_000))", weight=0.4),
    "sqlite": once(
        "with contextlib.closing(sqlite3.connect(out / 'db', timeout=60)) as base, base:\n"
        "    base.execute('insert into done values (?)', [i])",
        before="with contextlib.closing(sqlite3.connect(out / 'db')) as base:\n"
        "    base.execute('create table done (i)')",
        after="with contextlib.closing(sqlite3.connect(out / 'db')) as base:\n"
        "    print(sorted(base.execute('select * from done')))\n(out / 'db').unlink()",
        needs="process",
    ),
    "locked-counter": once(
        "with open(out / 'count', 'r+') as file:\n    fcntl.flock(file, fcntl.LOCK_EX)\n"
        "    count = int(file.read())\n    file.seek(0)\n    file.write(str(count + 1))",
        before="(out / 'count').write_text('0')",
        needs="process",
    ),
    "held-by-main": Part(
        "(out / 'old' / source.name).write_text(f'new {i}')",
        before="held = [path.open() for path in sorted(out.glob('old/*.txt'))]",
        after="print([file.read() for file in held])",
        needs="process",
    ),
    "second-stage": Part(
        "target.write_text(str(i * i))",
        top="def second(path):\n    return path.read_text()",
        between="print(sorted(map(str, run(second, sorted(out.glob('*.out'))))))",
        needs="process",
        weight=2,
    ),
}

_IF_NEWER = 'case $(stamp "$source") in "version 2"*)'
CHILDREN = {
    "pipeline": shell('tr a-z A-Z < "$source" | head -n 2 > "$target"'),
    "sigpipe": shell('yes "$i" | head -n 3 > "$target"', weight=0.5),
    "named-stdout": shell('echo "call $i by name" >> /dev/stdout', weight=0.5),
    "grep": shell('if grep -q exotic "$source"; then echo "call $i is exotic"; fi'),
    "gzip": shell('gzip -n "$source"', is_idempotent=False),
    "sed": shell('sed -i s/item/piece/ "$source"', is_idempotent=False),
    "tee": shell('echo "call $i" | tee -a "$out/all.rows"', is_idempotent=False),
    "cp": shell('cp "$source" "$out/old/"'),
    "mv": shell('mv "$source" "$target"', is_idempotent=False),
    "tar": shell('mkdir -p "$target"; tar -C "$inputs" -cf - album | tar -C "$target" -xf -'),
    "find": shell('find "$inputs" -name "*$i.txt" | wc -l > "$target"'),
    "chmod-folder": shell('chmod 700 "$out/albums/$i"'),
    "mktemp": shell('draft=$(mktemp); cat "$source" > "$draft"; mv "$draft" "$target"'),
    "background": shell('cat "$source" > "$target" & wait'),
    "sort": shell('sort "$source" > "$target"', unlike="sort", weight=2),
    "missing": shell('caption "$source" 2>/dev/null | cat > "$target"', unlike="caption", weight=2),
    "optional": shell(
        'if command -v caption >/dev/null; then caption "$source" > "$target"; fi', unlike="caption"
    ),
    "older": shell('stamp "$source" > "$target"', unlike="stamp", weight=2),
    "older-prints": shell('echo "call $(stamp "$source")"', unlike="stamp"),
    "older-skips": shell(f'{_IF_NEWER} cp "$source" "$target";; esac', unlike="stamp"),
    "older-keeps": shell(f'{_IF_NEWER} rm "$source";; esac', unlike="stamp", is_idempotent=False),
    "older-derives": shell(f'{_IF_NEWER} cp "$source" "$source.bak";; esac', unlike="stamp"),
    "older-succeeds": Part(
        f"status = subprocess.call(['sh', '-c', 'source=$0; {_IF_NEWER} exit 3;; esac', source])\n"
        "return 'exotic' in source.read_text() and status",
        unlike="stamp",
    ),
    "convert": shell(
        'encode "$source" "$target"; rm "$source"', unlike="encode", is_idempotent=False, weight=3
    ),
    "broken": shell('resize "$source" > "$target" || exit', unlike="resize", weight=2),
    "system-file": shell('shout "$source" > "$target"'),
    "activated": shell('sketch "$source" > "$target" || exit', unlike="sketch", weight=2),
    "slow": shell('crawl "$source" > "$target"', needs="pool", weight=0.2),
    "exit-status": Part(
        "return subprocess.call(['encode', source, target], stderr=subprocess.DEVNULL)", unlike="encode"
    ),
    "handled-missing": Part(
        "try:\n    return subprocess.check_output(['caption', source])\nexcept OSError:\n    return None",
        unlike="caption",
    ),
    "which": Part("return bool(shutil.which('caption'))", unlike="caption"),
    "child-python": Part(
        "code = 'import sys; print(len(open(sys.argv[1]).read()))'\n"
        "return subprocess.check_output([sys.executable, '-c', code, source])",
        weight=0.5,
    ),
    "child-timeout": Part(
        "try:\n    subprocess.run(['sleep', '60'], timeout=0.05)\nexcept subprocess.TimeoutExpired:\n"
        "    return 'late'"
    ),
    "child-left": once(
        "subprocess.Popen(['sh', '-c', 'sleep 0.3; echo late > \"$0\"', target])\n"
        "target.with_suffix('.begun').touch()",
        between="for _ in range(200):\n"
        "    if len(list(out.glob('*.out'))) < len(list(out.glob('*.begun'))):\n"
        "        time.sleep(0.1)",
        needs="pool",
    ),
}

OUTPUT = {
    "print": Part("print(f'call {i} na\\u00efve\\n', end='', flush=True)", weight=2),
    "print-bytes": Part("os.write(1, b'call %d \\xff\\r\\n' % i)"),
    "print-table": Part(
        "return i", after="for row in range(30_000):\n    print(row, 'x' * 55)", needs="process", weight=2
    ),
    "redirect": Part(
        "with contextlib.redirect_stdout(io.StringIO()) as text:\n    print(i)\nreturn text.getvalue()",
        needs="pool",
    ),
    "log": Part(
        "logging.getLogger('plain').info('logged %d', i)",
        top="logging.basicConfig(level=logging.INFO, stream=sys.stdout, format='call %(message)s')",
    ),
    "log-on-demand": once(
        "log = logging.getLogger('lazy')\nif not log.handlers:\n"
        "    log.addHandler(logging.FileHandler(out / 'log.rows'))\nlog.warning('logged %d', i)",
        before="do_log_on_demand(-1)",
        needs="pool",
        weight=2,
    ),
    "warning": Part(
        "with warnings.catch_warnings(record=True, action='always') as caught:\n    warnings.warn('old')\n"
        "return len(caught)",
        needs="pool",
    ),
}

_MERGE = (
    "print(sorted(row for path in out.glob('part*') for row in path.read_text().split()))\n"
    "for path in list(out.glob('part*')):\n    path.unlink()"
)
STATE = {
    "constant": Part(
        "return SQUARES[i] + shop_settings.PAGE",  # of a module that also has a secret
        top="import shop_settings\nSQUARES = {n: n * n for n in range(99)}",
        lacks=SECRET_VARIABLE,
    ),
    "memo": Part("return MEMO.setdefault(i % 4, 7 ** (i % 4))", top="MEMO = {}"),
    "lru-cache": Part(
        "return load(inputs / '0.txt')",
        top="@functools.cache\ndef load(path):\n    return path.read_text()",
        needs="pool",
    ),
    "model": Part(
        "global MODEL\nif MODEL is None:\n    MODEL = (inputs / '1.txt').read_text()\nreturn MODEL[:6]",
        top="MODEL = None",
    ),
    "dataclass": Part(
        "return Point(i, fractions.Fraction(i, 3))",
        top="@dataclasses.dataclass\nclass Point:\n    x: int\n    y: object",
    ),
    "seeded": Part("return random.Random(i).random(), sum([0.25] * i)"),
    "variable": Part("return os.environ.get('COLOUR'), time.strftime('%H %Z', time.localtime(0))"),
    "set-variable": Part("return os.getenv('MODE')", before="os.environ['MODE'] = 'fast'", needs="process"),
    "umask": Part("target.write_text('x')", top="os.umask(0o027)"),
    "newer-python": Part("return 'batched' in itertools.__dict__", unlike="python"),
    "threads": Part(
        "with concurrent.futures.ThreadPoolExecutor(2) as threads:\n"
        "    return list(threads.map(Path.read_text, [source] * 2))"
    ),
    "asyncio": Part("return asyncio.run(asyncio.to_thread(source.read_text))"),
    "alarm": Part(
        "signal.signal(signal.SIGALRM, ring)\ntry:\n    signal.setitimer(signal.ITIMER_REAL, 0.02)\n"
        "    time.sleep(60)\n"
        "except TimeoutError:\n    return 'rang'",
        top="def ring(*_):\n    raise TimeoutError",
        needs="pool",
    ),
    "raises": once(
        "return i",
        top="def picky(i):\n    if i == 9:\n        raise KeyError(i)",
        between="try:\n    run(picky, range(12))\nexcept KeyError as error:\n    print(repr(error))",
        needs="pool",
    ),
    "initializer": Part(
        "return SCALE * i", start="global SCALE\nSCALE = len((inputs / '0.txt').read_text())", needs="pool"
    ),
    "initializer-clears": once(
        "with open(out / 'report.rows', 'a') as file:\n    file.write(f'{i}\\n')",
        start="open(out / 'report.rows', 'w').close()\n(out / f'ready{os.getpid()}').touch()",
        ready="for _ in range(300):\n    if len(list(out.glob('ready*'))) < WORKERS:\n"
        "        time.sleep(0.1)",
        after="for path in list(out.glob('ready*')):\n    path.unlink()",
        needs="workers",
        weight=3,
    ),
    "worker-number": once(
        "global PART\nif PART is None:\n"
        "    PART = open(out / f'part{multiprocessing.current_process()._identity[0]}', 'w')\n"
        "print(i, file=PART, flush=True)",
        top="PART = None",
        after=_MERGE,
        needs="pool",
        weight=2,
    ),
    "worker-name": once(
        "global BEGUN\n"
        "with open(out / f'part-{multiprocessing.current_process().name}', 'a' if BEGUN else 'w') as file:\n"
        "    print(i, file=file)\nBEGUN = True",
        top="BEGUN = False",
        after=_MERGE,
        needs="pool",
    ),
    "finalizer": once(
        "if not PENDING:\n    multiprocessing.util.Finalize(None, flush, [out], exitpriority=1)\n"
        "PENDING.append(f'{i}\\n')",
        top="PENDING = []\ndef flush(out):\n    with open(out / 'all.rows', 'a') as file:\n"
        "        file.write(''.join(PENDING))",
        needs="pool",
        weight=2,
    ),
    "left-open": once(
        "KEPT.append(target.open('w'))\nKEPT[-1].write('buffered')", top="KEPT = []", needs="pool"
    ),
    "thread-left": once("threading.Timer(0.3, target.write_text, ['late']).start()", needs="pool", weight=2),
    "manager": Part(
        "return i",
        top="def tell(pair):\n    time.sleep(0.02)\n    pair[0].append(pair[1])",
        between="with multiprocessing.get_context('spawn').Manager() as manager:\n    told = manager.list()\n"
        "    run(tell, [(told, i) for i in range(12)])\n    print(sorted(told))",
        needs="pool",
    ),
    "collected": once(
        "GATHERED.append(i)",
        top="GATHERED = []\ndef gather(_):\n    time.sleep(0.2)\n    return GATHERED",
        between="print(sorted({i for rows in run(gather, range(30)) for i in rows}))",
        needs="workers",
        refusal="GATHERED",
        weight=3,
    ),
}

_REAL = "os.fsencode(source.resolve())"
PATHS = {
    "folder-name": Part("(out / f'{Path.cwd().name}-{i}').write_text(Path.cwd().parent.name)"),
    "path-as-name": Part("(out / str(source.resolve()).replace('/', '_')).touch()"),
    "path-digest": Part(f"target.write_text(hashlib.md5({_REAL}).hexdigest())\nreturn len(os.getcwd())"),
    "path-length": Part(f"target.write_bytes(b'%d:%s' % (len({_REAL}), {_REAL}))"),
    "path-bz2": Part(f"target.write_bytes(bz2.compress({_REAL}))"),
    "path-zip": Part("with zipfile.ZipFile(target, 'w') as archive:\n    archive.write(source.resolve())"),
    "path-of-script": Part("return zlib.crc32(os.fsencode(os.path.abspath(__file__)))"),
    "path-cksum": shell('(echo "$PWD"; /bin/pwd; readlink /proc/self/cwd) | cksum > "$target"'),
    "path-tar": shell('tar -cPf - "$(realpath "$source")" | tar -tPf - | gzip -n > "$target"'),
}

TIMES = {
    "newer": Part("target.touch()\nreturn target.stat().st_mtime > source.stat().st_mtime"),
    "newer-than-main": Part(
        "target.touch()\nreturn target.stat().st_mtime > (out / 'begun').stat().st_mtime",
        before="(out / 'begun').touch()\ntime.sleep(0.05)",
        needs="process",
        unlike="clock",
    ),
    "older-than-main": Part(
        "target.touch()",
        after="(out / 'ended').touch()\n"
        "print({path.stat().st_mtime <= (out / 'ended').stat().st_mtime for path in out.glob('*.out')})",
        needs="process",
        unlike="clock",
    ),
    "rebuild-if-newer": shell(
        'touch "$source"; if [ "$source" -nt "$out/old/$i.txt" ]; then cp "$source" "$target"; fi'
    ),
    "list-by-time": shell(
        'touch "$target.a"; sleep 0.02; touch "$target.b"; '
        'ls -t "$source" "$target.a" "$target.b" > "$target"'
    ),
}

LINKS_AND_ARRAYS = {
    "link-count": once("os.link(source, target)\nreturn source.stat().st_nlink, source.samefile(target)"),
    "write-through-link": once(
        "os.link(source, target)\nwith target.open('a') as file:\n    file.write('more')\n"
        "return source.read_text()"
    ),
    "ln": shell('ln -f "$source" "$target"; [ "$source" -ef "$target" ]'),
    "numpy-save": Part("numpy.save(out / f'{i}.npy', numpy.arange(i) ** 2)\nreturn numpy.arange(i).tolist()"),
    "numpy-archive": Part(f"numpy.savez_compressed(out / f'{{i}}.npz', path=numpy.array({_REAL}))"),
    "numpy-memmap": Part(
        "data = numpy.memmap(source, 'uint8', 'r+')\ndata[:4] = 35\ndata.flush()\nreturn int(data.sum())"
    ),
}

PARTS = READS | WRITES | CHILDREN | OUTPUT | STATE | PATHS | TIMES | LINKS_AND_ARRAYS

PURE = (
    "read", "digest", "stat", "glob", "walk", "scandir", "exists", "mmap", "descriptor", "linecache",
    "follow-link", "fallback", "constant", "dataclass", "seeded", "variable", "threads",
    "library-settings", "fonts", "library-model",
)  # fmt: skip
"""The parts that only compute a value, as the tasks of a script do."""

DOUBTFUL = (
    ("convert", "every"), ("convert", "rare"), ("exit-status", "every"),
    ("missing", "rare"), ("optional", "rare"), ("which", "rare"),
)  # fmt: skip
"""Parts and their calls that go wrong on a board without failing, and after the calls that are compared.

Only the doubts about a call's trace keep them right.
"""
