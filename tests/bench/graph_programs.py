"""The programs of `tests.bench.graphs`: graphs with real data, each joined with one system's ending.

A graph is a dict: name -> (function, constant arguments, names of inputs). Its last entry is the answer.
The iterative program has `drive(keep, run_all)` instead. Every system gets the same functions.
"""

# ruff: noqa: E501 - the programs are text

GRAPHS = {}

# Tiled Cholesky factorisation: 10 x 10 tiles of 3.7 MB, 286 tasks.
GRAPHS["cholesky"] = """
import numpy as np
TILES, SIDE = 10, 680

def make(i, j):
    tile = np.random.default_rng([i, j]).random((SIDE, SIDE))
    return tile + tile.T + TILES * SIDE * np.eye(SIDE) if i == j else tile

def factor(tile):
    return np.linalg.cholesky(tile)

def solve(diagonal, tile):
    return np.ascontiguousarray(np.linalg.solve(diagonal, tile.T).T)

def update(tile, left, right=None):
    return tile - left @ (left if right is None else right).T

def log_determinant(diagonal):
    return 2 * float(np.log(diagonal.diagonal()).sum())

def total(*parts):
    return round(sum(parts), 4)

tasks, now = {}, {}
def put(place, name, function, *inputs):
    tasks[name] = function, [], [now[one] for one in inputs]
    now[place] = name
for i in range(TILES):
    for j in range(i + 1):
        now[i, j] = f"make {i} {j}"
        tasks[now[i, j]] = make, [i, j], []
for k in range(TILES):
    put((k, k), f"factor {k}", factor, (k, k))
    put(k, f"determinant {k}", log_determinant, (k, k))
    for i in range(k + 1, TILES):
        put((i, k), f"solve {i} {k}", solve, (k, k), (i, k))
    for i in range(k + 1, TILES):
        for j in range(k + 1, i + 1):
            put((i, j), f"update {i} {j} {k}", update, *dict.fromkeys([(i, j), (i, k), (j, k)]))
put("total", "total", total, *range(TILES))
"""

# A stencil as in Task Bench: 12 columns, 30 rounds; each task reads 1 MB from itself and both neighbours.
GRAPHS["stencil"] = """
import numpy as np
WIDTH, ROUNDS, CELLS, SWEEPS = 12, 30, 125_000, 5

def start(column):
    return np.random.default_rng(column).random(CELLS)

def step(*near):
    cells = sum(near) / len(near)
    for _ in range(SWEEPS):
        cells = np.sin(7 * cells)
    return cells

def mean(cells):
    return float(cells.mean())

def total(*parts):
    return round(sum(parts), 8)

tasks = {f"start {x}": (start, [x], []) for x in range(WIDTH)}
last = list(tasks)
for t in range(ROUNDS):
    for x in range(WIDTH):
        tasks[f"step {t} {x}"] = step, [], last[max(x - 1, 0) : x + 2]
    last = [f"step {t} {x}" for x in range(WIDTH)]
for x in range(WIDTH):
    tasks[f"mean {x}"] = mean, [], [last[x]]
tasks["total"] = total, [], [f"mean {x}" for x in range(WIDTH)]
"""

# A group-by with a shuffle of tasks, as Dask's: 16 tables, 256 pieces of 200 kB, 16 groups.
GRAPHS["shuffle"] = """
import io
import numpy as np
import pandas as pd
PARTS, ROWS = 16, 133_000

def load(part):
    random = np.random.default_rng(part)
    columns = [random.integers(0, most, 2 * ROWS) for most in (50_000, 1000, 10**6)]
    text = "user,item,cents\\n" + "\\n".join(map("{},{},{}".format, *[one.tolist() for one in columns]))
    table = pd.read_csv(io.StringIO(text))
    return table[table.cents % 2 == 0].reset_index(drop=True)

def split(table):
    return [piece.reset_index(drop=True) for _, piece in table.groupby(table.user % PARTS)]

def pick(number, pieces):
    return pieces[number]

def group(*pieces):
    users = pd.concat(pieces).groupby("user")
    found = users.agg(items=("item", "nunique"), middle=("cents", "median"), most=("cents", "max"))
    return int((found["items"] + 2 * found.middle + found.most).sum()) + int(users.cents.rank().sum())

def total(*parts):
    return sum(parts)

tasks = {}
for i in range(PARTS):
    tasks[f"load {i}"] = load, [i], []
    tasks[f"split {i}"] = split, [], [f"load {i}"]
    for j in range(PARTS):
        tasks[f"pick {i} {j}"] = pick, [j], [f"split {i}"]
for j in range(PARTS):
    tasks[f"group {j}"] = group, [], [f"pick {i} {j}" for i in range(PARTS)]
tasks["total"] = total, [], [f"group {j}" for j in range(PARTS)]
"""

# A word count: 512 texts, merged four at a time. Each result is a dict of 40 to 55 kB.
GRAPHS["words"] = """
import collections, itertools, random, zlib
TEXTS, LENGTH, VOCABULARY = 512, 16_000, 4_000

def count(number):
    words = [f"{rank * 2654435761 % 2**32:x}" for rank in range(VOCABULARY)]
    weights = list(itertools.accumulate(1 / (rank + 100) for rank in range(VOCABULARY)))
    text = " ".join(random.Random(number).choices(words, cum_weights=weights, k=LENGTH))
    return dict(collections.Counter(text.lower().split()))

def merge(*parts):
    counts = collections.Counter()
    for part in parts:
        counts.update(part)
    return dict(counts)

def checksum(counts):
    return zlib.crc32(repr(sorted(counts.items())).encode())

tasks = {f"count {number}": (count, [number], []) for number in range(TEXTS)}
level = list(tasks)
while len(level) > 1:
    merged = {f"merge {len(level)} {at}": (merge, [], level[at : at + 4]) for at in range(0, len(level), 4)}
    tasks.update(merged)
    level = list(merged)
tasks["checksum"] = checksum, [], level
"""

# k-means: the script drives 200 rounds of 6 tasks over parts of 0.9 MB that stay where they are.
GRAPHS["kmeans"] = """
import numpy as np
PARTS, POINTS, AXES, CENTRES, ROUNDS = 6, 7_000, 16, 24, 200

def make(part):
    return np.random.default_rng(part).normal(size=(POINTS, AXES))

def assign(points, centres):
    nearest = ((centres**2).sum(1) - 2 * points @ centres.T).argmin(1)
    sums = np.stack([np.bincount(nearest, axis, CENTRES) for axis in points.T], 1)
    return sums, np.bincount(nearest, minlength=CENTRES)

def drive(keep, run_all):
    parts = [keep(make, part) for part in range(PARTS)]
    centres = np.random.default_rng(99).normal(size=(CENTRES, AXES))
    for _ in range(ROUNDS):
        sums, counts = map(sum, zip(*run_all(assign, parts, centres)))
        centres = sums / counts[:, None]
    return round(float(np.abs(centres).sum()), 6)
"""

# The same stencil with ten times as many rounds, for the cost of each task in a large graph.
GRAPHS["stencil10"] = GRAPHS["stencil"].replace("12, 30,", "12, 300,")

# A sweep of model fits: 320 logistic regressions on one table of 1 MB, then the best of each penalty.
GRAPHS["sweep"] = """
import numpy as np
PENALTIES, RATES, ROWS, COLUMNS, STEPS = 20, 16, 4_000, 32, 1_500

def make():
    random = np.random.default_rng(1)
    points = random.normal(size=(ROWS, COLUMNS))
    return points, points @ random.normal(size=COLUMNS) + 3 * random.normal(size=ROWS) > 0

def fit(penalty, rate, table):
    points, labels = table
    weights, cut = np.zeros(COLUMNS), 3 * ROWS // 4
    for _ in range(STEPS):
        errors = 1 / (1 + np.exp(-points[:cut] @ weights)) - labels[:cut]
        weights -= (rate + 1) / 20 * (errors @ points[:cut] / cut + penalty / 100 * weights)
    return int(((points[cut:] @ weights > 0) == labels[cut:]).sum()), weights

def best(*fits):
    return max(right for right, _ in fits)

def total(*parts):
    return sum(parts)

tasks = {"make": (make, [], [])}
for penalty in range(PENALTIES):
    fits = {f"fit {penalty} {rate}": (fit, [penalty, rate], ["make"]) for rate in range(RATES)}
    tasks.update(fits)
    tasks[f"best {penalty}"] = best, [], list(fits)
tasks["total"] = total, [], [f"best {penalty}" for penalty in range(PENALTIES)]
"""

# Image tiles: 16 x 16 tiles of 320 kB are rendered, smoothed and shrunk, and joined into one picture.
GRAPHS["tiles"] = """
import zlib
import numpy as np
TILES, SIDE, ITERATIONS = 16, 200, 500

def render(row, column):
    x, y = np.meshgrid(*[(at + np.arange(SIDE) / SIDE) / TILES for at in (column, row)])
    rate, value, growth = 3.4 + 0.6 * x, 0.05 + 0.9 * y, np.zeros((SIDE, SIDE))
    for _ in range(ITERATIONS):
        value = rate * value * (1 - value)
        growth += np.log(np.abs(rate * (1 - 2 * value)) + 1e-9)
    return growth / ITERATIONS

def smooth(tile):
    for _ in range(20):
        tile = sum(np.roll(tile, step, axis) for step in (-1, 1) for axis in (0, 1)) / 4
    return tile

def shrink(tile):
    return (128 + 60 * tile.reshape(SIDE // 8, 8, SIDE // 8, 8).mean((1, 3))).clip(0, 255).astype("u1")

def join(*small):
    return zlib.crc32(np.block([list(small[at : at + TILES]) for at in range(0, len(small), TILES)]).tobytes())

tasks = {}
for row in range(TILES):
    for column in range(TILES):
        tasks[f"render {row} {column}"] = render, [row, column], []
        tasks[f"smooth {row} {column}"] = smooth, [], [f"render {row} {column}"]
        tasks[f"shrink {row} {column}"] = shrink, [], [f"smooth {row} {column}"]
tasks["join"] = join, [], [name for name in tasks if name.startswith("shrink")]
"""

# The SVD of a tall matrix, as `dask.array.linalg.svd`: 48 blocks of 4 MB are factored, their small factors
# are joined, and the outcome goes back to every block. Selections split each pair of factors.
GRAPHS["svd"] = """
import numpy as np
BLOCKS, ROWS, COLUMNS = 48, 8_000, 64

def make(block):
    return np.random.default_rng(block).random((ROWS, COLUMNS))

def factor(block):
    return tuple(np.linalg.qr(block))

def pick(number, parts):
    return parts[number]

def join(*triangles):
    basis, triangle = np.linalg.qr(np.vstack(triangles))
    return np.split(basis @ np.linalg.svd(triangle)[0], BLOCKS)

def rotate(basis, rotation):
    return basis @ rotation

def leverage(vectors):
    return float((vectors**2).sum(1).max())

def total(*parts):
    return round(sum(parts), 10)

tasks = {}
for i in range(BLOCKS):
    tasks[f"make {i}"] = make, [i], []
    tasks[f"factor {i}"] = factor, [], [f"make {i}"]
    tasks[f"basis {i}"] = pick, [0], [f"factor {i}"]
    tasks[f"triangle {i}"] = pick, [1], [f"factor {i}"]
tasks["join"] = join, [], [f"triangle {i}" for i in range(BLOCKS)]
for i in range(BLOCKS):
    tasks[f"rotation {i}"] = pick, [i], ["join"]
    tasks[f"rotate {i}"] = rotate, [], [f"basis {i}", f"rotation {i}"]
    tasks[f"leverage {i}"] = leverage, [], [f"rotate {i}"]
tasks["total"] = total, [], [f"leverage {i}" for i in range(BLOCKS)]
"""

# Anomalies of a climate series, as with xarray's `groupby("time.month")`: 8 years of 12 fields of 2 MB. Each
# field is needed twice, for the mean of its month and again when that mean is known.
GRAPHS["anomaly"] = """
import numpy as np
YEARS, MONTHS, SIDE = 8, 12, 500

def load(year, month):
    return np.random.default_rng([year, month]).gamma(2 + month, size=(SIDE, SIDE))

def add(*fields):
    return sum(fields)

def subtract(field, summed):
    return field - summed / YEARS

def extreme(anomaly):
    return float(np.percentile(anomaly, 99))

def total(*parts):
    return round(sum(parts), 6)

tasks = {f"load {year} {month}": (load, [year, month], []) for year in range(YEARS) for month in range(MONTHS)}
for month in range(MONTHS):
    for first in range(0, YEARS, 4):
        tasks[f"add {month} {first}"] = add, [], [f"load {year} {month}" for year in range(first, first + 4)]
    tasks[f"sum {month}"] = add, [], [f"add {month} {first}" for first in range(0, YEARS, 4)]
    for year in range(YEARS):
        tasks[f"subtract {year} {month}"] = subtract, [], [f"load {year} {month}", f"sum {month}"]
        tasks[f"extreme {year} {month}"] = extreme, [], [f"subtract {year} {month}"]
tasks["total"] = total, [], [name for name in tasks if name.startswith("extreme")]
"""

# A join of two tables, as `dask.dataframe.merge` with a shuffle of tasks: 12 parts of orders and 6 of
# customers are split by their key into 8 pieces each, joined, and summed by country.
GRAPHS["join"] = """
import numpy as np
import pandas as pd
ORDER_PARTS, CUSTOMER_PARTS, BUCKETS, ROWS = 12, 6, 8, 200_000

def orders(part):
    random = np.random.default_rng(part)
    keys = random.integers(0, CUSTOMER_PARTS * ROWS // 2, ROWS)
    return pd.DataFrame({"key": keys, "cents": random.integers(0, 10**6, ROWS), "day": random.integers(0, 365, ROWS)})

def customers(part):
    keys = np.arange(part * ROWS // 2, (part + 1) * ROWS // 2)
    return pd.DataFrame({"key": keys, "country": keys * 7919 % 200, "age": keys % 70})

def split(table):
    buckets = pd.util.hash_pandas_object(table.key, index=False) % BUCKETS
    return [piece.reset_index(drop=True) for _, piece in table.groupby(buckets)]

def pick(number, pieces):
    return pieces[number]

def concat(*pieces):
    return pd.concat(pieces, ignore_index=True)

def merge(left, right):
    return left.merge(right, on="key")

def by_country(table):
    return table[table.day < 4 * table.age].groupby("country").cents.sum()

def total(*parts):
    return int(pd.concat(parts).groupby(level=0).sum().max())

tasks = {}
for side, (load, count) in enumerate([(orders, ORDER_PARTS), (customers, CUSTOMER_PARTS)]):
    for i in range(count):
        tasks[f"{load.__name__} {i}"] = load, [i], []
        tasks[f"split {side} {i}"] = split, [], [f"{load.__name__} {i}"]
        for j in range(BUCKETS):
            tasks[f"pick {side} {i} {j}"] = pick, [j], [f"split {side} {i}"]
    for j in range(BUCKETS):
        tasks[f"concat {side} {j}"] = concat, [], [f"pick {side} {i} {j}" for i in range(count)]
for j in range(BUCKETS):
    tasks[f"merge {j}"] = merge, [], [f"concat 0 {j}", f"concat 1 {j}"]
    tasks[f"sum {j}"] = by_country, [], [f"merge {j}"]
tasks["total"] = total, [], [f"sum {j}" for j in range(BUCKETS)]
"""

# A Monte Carlo estimate: 4,000 chains of four steps of about 0.1 ms, summed eight at a time. 16,572 tasks.
GRAPHS["fine"] = """
import random
CHAINS, STEPS, DRAWS = 4_000, 3, 400

def start(seed):
    return seed, 0

def draw(step, state):
    seed, hits = state
    number = random.Random(seed * STEPS + step).random
    return seed, hits + sum(number() ** 2 + number() ** 2 < 1 for _ in range(DRAWS))

def add(*parts):
    return 0, sum(hits for _, hits in parts)

def estimate(state):
    return 4 * state[1] / (CHAINS * STEPS * DRAWS)

tasks, level = {}, []
for chain in range(CHAINS):
    last = f"start {chain}"
    tasks[last] = start, [chain], []
    for step in range(STEPS):
        tasks[f"draw {chain} {step}"] = draw, [step], [last]
        last = f"draw {chain} {step}"
    level.append(last)
while len(level) > 1:
    sums = {f"add {len(level)} {at}": (add, [], level[at : at + 8]) for at in range(0, len(level), 8)}
    tasks.update(sums)
    level = list(sums)
tasks["estimate"] = estimate, [], level
"""

# Three further shapes. Each has tasks of about 0.1 ms, and as NAME-long a thirtieth as many of about 10 ms.
_SPIN = """
def spin(number, *others):
    value = number + sum(others)
    for _ in range(TURNS):
        value = (value * 31 + 7) % 1_000_003
    return value
"""
_SHAPES = {
    # A wavefront, as in the alignment of two sequences: each cell needs its left and its upper neighbour.
    "wavefront": """
SIDE = round(COUNT**0.5)
tasks = {}
for y in range(SIDE):
    for x in range(SIDE):
        tasks[f"cell {y} {x}"] = spin, [x + y], [f"cell {y} {x - 1}"] * (x > 0) + [f"cell {y - 1} {x}"] * (y > 0)
""",
    # A butterfly, as in a Fourier transform: in each round, the partner is twice as far away.
    "butterfly": """
ROUNDS = 10 if COUNT > 1000 else 6
tasks = {f"mix 0 {x}": (spin, [x], []) for x in range(2**ROUNDS)}
for t in range(ROUNDS):
    for x in range(2**ROUNDS):
        tasks[f"mix {t + 1} {x}"] = spin, [t], [f"mix {t} {x}", f"mix {t} {x ^ 2**t}"]
tasks["total"] = spin, [0], [f"mix {ROUNDS} {x}" for x in range(2**ROUNDS)]
""",
    # Divide and conquer: a binary tree down from one task, and another back up.
    "diamond": """
DEPTH = (COUNT // 3).bit_length()
tasks = {"down 0 0": (spin, [1], [])}
for t in range(DEPTH):
    tasks.update({f"down {t + 1} {x}": (spin, [x], [f"down {t} {x // 2}"]) for x in range(2 ** (t + 1))})
below = f"down {DEPTH}"
for t in reversed(range(DEPTH)):
    tasks.update({f"up {t} {x}": (spin, [x], [f"{below} {2 * x}", f"{below} {2 * x + 1}"]) for x in range(2**t)})
    below = f"up {t}"
""",
}
for _name, _text in _SHAPES.items():
    GRAPHS[_name] = f"COUNT, TURNS = 10_000, 1_500\n{_SPIN}{_text}"
    GRAPHS[f"{_name}-long"] = f"COUNT, TURNS = 300, 150_000\n{_SPIN}{_text}"

# For each system: its imports, the ending for a graph, and the ending for the iterative program.
SYSTEMS = {}
SYSTEMS["plain"] = (
    "import collections",
    """
values, users = {}, collections.Counter(one for _, _, inputs in tasks.values() for one in inputs)
for name, (function, constants, inputs) in tasks.items():
    answer = values[name] = function(*constants, *[values[one] for one in inputs])
    for one in inputs:
        users[one] -= 1
        if not users[one]:
            del values[one]
""",
    """
answer = drive(lambda function, part: function(part), lambda function, parts, x: [function(one, x) for one in parts])
""",
)

SYSTEMS["pool"] = (
    "import collections, concurrent.futures as cf, graphlib",
    """
values, users = {}, collections.Counter(one for _, _, inputs in tasks.values() for one in inputs)
order, running = graphlib.TopologicalSorter({name: task[2] for name, task in tasks.items()}), {}
order.prepare()
with cf.ProcessPoolExecutor(LOCAL) as pool:
    while order.is_active():
        for name in order.get_ready():
            function, constants, inputs = tasks[name]
            running[pool.submit(function, *constants, *[values[one] for one in inputs])] = name
            for one in inputs:
                users[one] -= 1
                if not users[one]:
                    del values[one]
        for future in cf.wait(running, return_when=cf.FIRST_COMPLETED).done:
            order.done(name := running.pop(future))
            answer = values[name] = future.result()
""",
    """
kept = []  # the workers inherit it when they are forked
def keep(function, part):
    kept.append(function(part))
    return part
def call(function, part, x):
    return function(kept[part], x)
with cf.ProcessPoolExecutor(LOCAL) as pool:
    answer = drive(keep, lambda function, parts, x: [one.result() for one in [pool.submit(call, function, part, x) for part in parts]])
""",
)

SYSTEMS["swarm"] = (
    "import networkx, swarm",
    """
graph = networkx.DiGraph()
for name, (function, constants, inputs) in tasks.items():
    graph.add_node(name, task=swarm.task(function, *constants))
    graph.add_edges_from((one, name, {"argument": at}) for at, one in enumerate(inputs, len(constants)))
with swarm.connect() as mesh:
    answer = mesh.run_graph(graph).result()
""",
    """
with swarm.connect() as mesh:
    answer = drive(mesh.submit, lambda function, parts, x: mesh.gather([mesh.submit(function, one, x) for one in parts]))
""",
)

SYSTEMS["dask"] = (
    "import distributed",
    """
key = lambda name: (name.split()[0], *map(int, name.split()[1:]), 0)
graph = {key(name): (function, *constants, *map(key, inputs)) for name, (function, constants, inputs) in tasks.items()}
with distributed.Client(ADDRESS) as client:
    answer = client.get(graph, list(graph)[-1])
""",
    """
with distributed.Client(ADDRESS) as client:
    answer = drive(client.submit, lambda function, parts, x: client.gather(client.map(function, parts, centres=x, pure=False)))
""",
)

_RAY = """
ray.init(address=ADDRESS, _node_ip_address=ADDRESS.split(":")[0], log_to_driver=False, logging_level="ERROR")
remote = functools.cache(ray.remote)
"""
SYSTEMS["ray"] = (
    "import functools, ray",
    _RAY
    + """
refs = {}
for name, (function, constants, inputs) in tasks.items():
    refs[name] = remote(function).remote(*constants, *[refs[one] for one in inputs])
last = refs[name]
del refs
answer = ray.get(last)
""",
    _RAY
    + """
answer = drive(lambda function, part: remote(function).remote(part), lambda function, parts, x: ray.get([remote(function).remote(one, x) for one in parts]))
""",
)


def script(graph, system, workers=2, address=""):
    """Return the text of dag.py, which prints its answer. `workers` are a pool's; `address` is a peer's."""
    imports, for_graph, for_loop = SYSTEMS[system]
    ending = for_loop if "def drive" in GRAPHS[graph] else for_graph
    head = f"{imports}\nLOCAL, ADDRESS = {workers}, {address!r}\n"
    return f"{head}{GRAPHS[graph]}{ending}print('answer', answer)\n"
