"""Programs that give the same output and files under `python` and `swarm python`."""

HEAD = """import multiprocessing as mp, os, sys, time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
fork = mp.get_context("fork")
"""
FILES = {
    "texts/a.txt": "alpha\n",
    ".env": "hidden\n",
    ".swarmignore": "ignored.txt\n",
    "ignored.txt": "ignored\n",
    "config.py": "print('imported')\nRATE = 1\ndef scaled(n): return RATE * n\n",
    "counter.py": "import multiprocessing as mp\nhits = mp.RawValue('i')\ndef hit(_): hits.value += 1\n",
}

SPREAD = {
    "globals": """
        import config, dataclasses, decimal, enum, functools, pickle, random
        @dataclasses.dataclass
        class Point: x: int
        class Colour(enum.Enum): RED = 1
        class Odd(Exception): pass
        TABLE, seen = [1], None
        ALIAS = TABLE
        def setup(first):
            global seen
            seen = [first]
            random.seed(first)
        def note(point):
            if point is None: return look()
            seen.append(point.x)
            TABLE.append(0)
            return pickle.loads(pickle.dumps(Point(len(seen)))), Colour.RED, random.random()
        def look():
            import config
            return seen, ALIAS, config.scaled(2), os.environ["GAIN"], sys.argv[1:], decimal.Decimal(1) / 3
        @functools.cache
        def fail(n): raise Odd(n)
        def named(name): return globals()[name]
        with fork.Pool() as pool: print(pool.map(named, ["TABLE"]))
        config.RATE, decimal.getcontext().prec = int(input()), 4
        with fork.Pool(1, lambda: setup(5)) as pool:
            TABLE.append("after the fork")
            rows = pool.map(note, map(Point, range(5)))
            print(rows, rows[0][0] == Point(2), rows[0][1] is Colour.RED, pool.apply(note, [None]))
            try: pool.map(fail, [7])
            except Odd as error: print(repr(error), "in fail" in str(error.__cause__))
        sys.exit(3)
    """,
    "spawn": """
        import collections
        Row, MODE = collections.namedtuple("Row", "n mode"), "imported"
        def setup(n):
            global base
            base = n
        def work(n): return Row(base + n, MODE)
        if __name__ == "__main__":
            MODE = "main"
            with mp.get_context("spawn").Pool(2, setup, [1]) as pool: print(pool.map(work, [1]), Row)
            with ProcessPoolExecutor(None, mp.get_context("forkserver"), setup, [2]) as pool:
                print([(row, type(row) is Row) for row in pool.map(work, range(5), chunksize=2)])
    """,
    "files": """
        import subprocess, tempfile
        HERE = Path(__file__).resolve().parent
        def shout(name):
            with tempfile.TemporaryDirectory() as scratch:
                subprocess.run(f"tr a-z A-Z < {name} > {scratch}/loud", shell=True, check=True)
                (HERE / f"{name}.loud").write_text(Path(scratch, "loud").read_text())
            with open("log", "a") as log: print(name, file=log)
            return HERE / f"{name}.loud"
        def written():
            for name in "bcd":
                Path(name).write_text(name)
                yield name
        os.chdir("texts")
        with fork.Pool() as pool:
            print(pool.apply(shout, ["a.txt"]).read_text())
            print([(path, path.read_text()) for path in pool.imap(shout, written())])
        ProcessPoolExecutor(mp_context=fork).submit(shout, "log")
    """,
    "database": """
        import sqlite3, subprocess
        COUNT = "import sqlite3 as s; d = s.connect('db'); print(*d.execute('select * from t')); d.close()"
        def square(n): return n * n
        database = sqlite3.connect("db", isolation_level=None)
        database.executescript("pragma journal_mode=wal; create table t (a)")
        with fork.Pool() as pool:
            for n in range(3):
                database.execute("insert into t values (?)", [pool.apply(square, [n])])
                subprocess.run([sys.executable, "-c", COUNT])
        database.close()
        os.remove("db")
    """,
    "output": """
        import logging
        logging.basicConfig(level=logging.INFO, stream=sys.stdout, format="%(levelname)s %(message)s")
        def talk(n):
            print("call", n, flush=True)
            logging.info("logged %d", n)
            time.sleep(n)
            os.system("echo child")
        with fork.Pool(1) as pool: pool.map(talk, [0, 2])
        print("end")
    """,
    "life": """
        import itertools, multiprocessing.pool
        def pid(_): return os.getpid()
        def square(n): return n * n
        def nested(n):
            with fork.Pool(2) as inner: return inner.map(square, range(n))
        class Own(multiprocessing.pool.Pool): pass
        with fork.Pool(2, maxtasksperchild=1) as pool: print(len(set(pool.map(pid, range(4), 1))))
        with ProcessPoolExecutor(mp_context=fork) as pool: print(pool.submit(nested, 3).result())
        with multiprocessing.pool.ThreadPool() as pool: print(pool.map(lambda n: -n, [1]))
        with Own(context=fork) as pool:
            print(sum(pool.map(square, range(100_000))))
            print(list(itertools.islice(pool.imap(square, itertools.count()), 5)))
        pool = fork.Pool()
        try: pool.apply_async(time.sleep, [600]).get(0.2)
        except mp.TimeoutError: print("late")
    """,
    "libraries": """
        import calendar, contextlib, csv, mimetypes, shutil
        from PIL import Image
        DELIMITER = "|"
        csv.register_dialect("bars", delimiter=DELIMITER)
        shutil.move("texts", "moved")
        class Reader:
            @classmethod
            def look(cls):
                print("redirected", mimetypes.guess_type("a.own"), flush=True)
                return csv.get_dialect("bars").delimiter, calendar.firstweekday(), Image.MAX_IMAGE_PIXELS
        def absent(): return [os.path.exists(name) for name in ("..".upper() + "/none", ".none")], hash("a")
        def main(day):
            calendar.setfirstweekday(day)
            Image.MAX_IMAGE_PIXELS = int(input())
            with open("printed", "w") as file, contextlib.redirect_stdout(file), fork.Pool() as pool:
                seen, (found, number) = pool.apply(Reader.look), pool.apply(absent)
            calendar.setfirstweekday(calendar.FRIDAY)
            print(seen, found, number == hash("a"))
        if __name__ == "__main__":
            mimetypes.add_type("text/own", ".own")
            main(calendar.SUNDAY)
    """,
    "settings": """
        import functools, ssl, xml.etree.ElementTree as ET
        import dateutil.parser, numpy as np, pyarrow, yaml
        from dateutil.parser import DEFAULTPARSER
        from PIL import Image
        pyarrow.set_io_thread_count(3)
        def configure(digits):
            before = np.seterr(divide="raise"), np.set_printoptions(precision=digits)
            np.random.seed(digits)
            if digits: yaml.SafeLoader.add_constructor("!own", lambda *_: digits)
            info = dateutil.parser.DEFAULTPARSER.info
            info.dayfirst = True
            ET.register_namespace("own", "urn:own")
            ssl._create_default_https_context = ssl._create_unverified_context
            Image.new = functools.wraps(Image.new)(lambda *_: "patched")
        def look():
            yield np.geterr(), str(np.array([1 / 3])), np.random.rand(), pyarrow.io_thread_count()
            yield DEFAULTPARSER is dateutil.parser.DEFAULTPARSER, dateutil.parser.parse("1/2/2003")
            yield ET.tostring(ET.Element("{urn:own}a")), ssl._create_default_https_context().check_hostname
        def listed(): return *look(), Image.new("L", (1, 1))
        def late():
            module = __import__("lmay"[::-1])
            return "!own" in module.SafeLoader.yaml_constructors and module.safe_load("!own a")
        configure(3)
        with fork.Pool() as pool: print(pool.apply(late), pool.apply(listed))
        del yaml.SafeLoader.yaml_constructors["!own"]
        with fork.Pool() as pool: print(pool.apply(late))
    """,
    "generators": """
        import random
        if __name__ == "__main__" or "seeded" in os.environ: random.seed(1)
        def first(_): return FIRST
        def spoil(): os.spoiled = True
        def look(): return hasattr(os, "spoiled")
        def draw():
            global FIRST
            FIRST = random.random()
        def draws(method):
            with mp.get_context(method).Pool(2, draw, (), 1) as pool: return set(pool.map(first, range(3), 1))
        if __name__ == "__main__":
            print(len(draws("fork")), len(draws("spawn")))
            os.environ["seeded"] = ""
            print(draws("spawn"))
            for function in (spoil, look):
                with fork.Pool(1) as pool: print(pool.apply(function))
    """,
    "patches": """
        import codecs, copy, copyreg, json, logging, numbers, random, sqlite3
        class Money: pass
        OWN = random.Random()
        def configure():
            logging.addLevelName(25, "NOTE")
            setattr(logging, "TRACE", 5)
            logging.Logger.trace = os.cpu_count = lambda *_: 99
            numbers.Number.register(Money)
            copyreg.pickle(Money, lambda _: (str, ("reduced",)))
            sqlite3.register_adapter(Money, lambda _: "adapted")
            json.dumps.__kwdefaults__["allow_nan"] = False
        def look(_):
            row = sqlite3.connect(":memory:").execute("select ?", [Money()]).fetchone()
            seen = logging.getLevelName(25), logging.TRACE, logging.root.trace(), os.cpu_count(), row
            seen += isinstance(Money(), numbers.Number), copy.copy(Money()), b"\\xe9".decode("utf8", "own")
            return (*seen, json.dumps.__kwdefaults__["allow_nan"]), OWN.random()
        configure()
        codecs.register_error("own", lambda error: ("?", error.end))
        if __name__ == "__main__":
            with mp.get_context("spawn").Pool(2, None, (), 1) as pool:
                print([len(set(one)) > 1 or one[0] for one in zip(*pool.map(look, range(2), 1))])
    """,
    "folders": """
        def elect(n):
            os.mkdir(f"own-{n}")
            if not os.path.exists("out"): Path("out").mkdir(exist_ok=True)
            try: os.mkdir("winner")
            except FileExistsError: return 0
            return 1
        with fork.Pool() as pool: print(sum(pool.map(elect, range(6))), sorted(os.listdir())[-3:])
    """,
    "chunks": """
        import functools, random
        def scale(settings, n):
            settings["rate"] *= n
            return settings["rate"]
        def draw(generator, n):
            time.sleep(0.05)
            return n % 20 > 6 and generator.random()
        def push(stack, n): return n > 4 and (stack.append(n) or len(stack))
        def find(table, key): return table[key]
        def fail(n): Path(f"{n}.ran").write_text(str(1 / (n - 3)))
        def reused(buffer=[0]):
            for buffer[0] in range(30): yield buffer
        class Key: pass
        table = {Key(): n for n in range(9)}
        with fork.Pool(2) as pool:
            print(pool.map(functools.partial(scale, {"rate": 10}), range(1, 30), 1))
            print(pool.map(functools.partial(draw, random.Random(1)), range(40), 20))
            print(pool.starmap(push, zip([[]] * 30, range(30)), 15))
            print(pool.map(functools.partial(find, table), table), list(pool.imap(sum, reused())))
            print(pool.map_async(functools.partial(find, table), table).get())
            pool.map_async(fail, range(20), 10).wait()
    """,
    "joblib": """
        import joblib, numpy
        class Sum(float): pass
        data = numpy.arange(100_000.0)
        for step in (1, 2):
            add = joblib.delayed(lambda rows, n: Sum(rows[n::step].sum() + len(os.listdir("texts"))))
            sums = joblib.Parallel(n_jobs=-1)(add(data, n) for n in range(20))
            print(sums, type(sums[0]) is Sum)
    """,
}

UNTIL_HELPED = """
    import functools, itertools
    from swarm.pools.summary import account
    def work(table, n):
        time.sleep(0.1)
        with open("log", "a") as log: print(n, file=log)
        return table["factor"] * n
    call = functools.partial(work, {"factor": 2})
    numbers = itertools.takewhile(lambda _: not account.nodes, itertools.count())
    def check(run):
        values = []
        # Rounds grow, since a new pool has to set up and check its node within its own round.
        while some := list(itertools.islice(numbers, max(30 * os.cpu_count(), len(values) // 2))):
            values += run(some)
        logged = sorted(map(int, Path("log").read_text().split()))
        print(values == [2 * n for n in logged] and logged == list(range(len(values))))
"""
"""The start of programs that go on until a node has helped, however slow the machine is."""
HELPED = {
    "pools": """
    def run(some):
        with fork.Pool() as pool: return pool.map(call, some)
    check(run)
""",
    "executor": """
    if __name__ == "__main__":
        with ProcessPoolExecutor(None, mp.get_context("spawn")) as pool:
            check(functools.partial(pool.map, call))
""",
    "joblib on one core": """
    os.environ["LOKY_MAX_CPU_COUNT"] = "1"
    import joblib
    check(lambda some: joblib.Parallel(-1)(map(joblib.delayed(call), some)))
""",
}

LOCAL = """
    import contextlib, counter, joblib, numpy, pyarrow, socket, sqlite3, tempfile, threading, yaml
    def run(function, *items, setup=None):
        pool = fork.Pool(1, setup)
        result = pool.map_async(function, items)
        pool.close()
        pool.join()
        return result.get()
    def read(name): return Path(name).read_text()
    def put(queue): queue.put(1)
    def fill(n): array[n] = 1
    def locked(_):
        with lock: return 1
    def computed(_):
        with open("log", "a") as log: log.write("once\\n")
        return "outside" in os.listdir(Path.cwd().parent)
    def temporary(_): return tempfile.mkdtemp()
    def insert(n):
        with sqlite3.connect("db") as db: db.execute("insert into t values (?)", [n])
    def update(n):
        with open("texts/a.txt", "r+") as file: file.write("A")
    def secret(_): return os.environ.get("API_TOKEN")
    def tested(_): return (Path(__file__).parent.parent / "beside").exists()
    def in_child(name): return os.system(f"test -e .{name} && grep -q unlisted .{name}")
    def consume(): answers.put(1)
    lock, array, answers = threading.Lock(), numpy.frombuffer(fork.RawArray("d", 2)), fork.Queue()
    print(run(counter.hit, 1, 2), counter.hits.value, run(fill, 1), array, run(locked, 1))
    with fork.Manager() as manager: print(run(put, queue := manager.Queue()), queue.get())
    with fork.Pool(1, consume): print(answers.get())
    print(run(read, os.path.abspath("../outside")), run(read, ".env"), run(read, "ignored.txt"))
    print(run(computed, 1), os.rmdir(*run(temporary, 1)), run(update, 1), run(secret, 1))
    Path("../beside").touch()
    Path(".DS_Store").write_text("unlisted")
    print(run(tested, 1), run(in_child, "DS_Store"))
    sqlite3.connect("db").execute("create table t (n)")
    print(run(insert, 1, 2), sqlite3.connect("db").execute("select * from t").fetchall())
    print(joblib.Parallel(n_jobs=2)([joblib.delayed(read)("../outside")]))
    def count(_):
        while True:
            with contextlib.suppress(FileExistsError):
                os.mkdir("lock")
                break
        Path("count").write_text(read("count") + "1")
        os.rmdir("lock")
    Path("count").touch()
    with fork.Pool() as pool: pool.map(count, range(4))
    def set_threads(): pyarrow.set_io_thread_count(5)
    def threads(_): return pyarrow.io_thread_count()
    set_threads()
    print(run(threads, 1))
    def sees_lock(_): return hasattr(yaml, "lock")
    yaml.lock = lock
    print(run(sees_lock, 1))
"""
"""Its pools stay on the client, for so many different reasons."""
LOCAL_COUNT = 18
