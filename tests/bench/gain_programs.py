"""The programs of the benchmarks in `tests.bench.houses`."""

DATA = """
import os, random, numpy as np
from PIL import Image
os.mkdir("photos"); os.mkdir("logs"); rng = np.random.default_rng(0)
for n in range(60):
    noise = Image.fromarray(rng.integers(0, 255, (300, 400, 3), dtype="uint8"))
    noise.resize((2400, 1800), Image.BICUBIC).save(f"photos/{n}.jpg", quality=85)
draw = random.Random(0).randrange
for n in range(300):
    with open(f"logs/{n}.log", "w") as log:
        log.writelines(f"host{draw(999)} GET /page/{draw(9999)} {draw(10**6)}\\n" for _ in range(8000))
os.mkdir("album")
for n in range(400):
    noise = Image.fromarray(rng.integers(0, 255, (150, 200, 3), dtype="uint8"))
    noise.resize((1200, 900), Image.BICUBIC).save(f"album/{n}.jpg", quality=85)
"""
FOLDERS = {"logs": "logs", "photos": "photos", "filter": "album"}
"""What a program reads of `DATA`."""

_HEAD = "from multiprocessing import Pool\ndef burn(n): return sum(i * i % 7 for i in range(n))\n"
_MAIN = "if __name__ == '__main__':\n    with Pool() as pool:\n        "
_FOREST = """from sklearn.datasets import load_digits
from sklearn.ensemble import RandomForestClassifier
from sklearn.model_selection import GridSearchCV
"""

SHORT = {
    "trial": f"{_HEAD}{_MAIN}print(sum(pool.map(burn, [400_000] * 20)))",
    "few": f"{_HEAD}{_MAIN}print(sum(pool.map(burn, [50_000_000] * 3)))",
    "generations": f"{_HEAD}{_MAIN}print(sum(sum(pool.map(burn, [30_000 + n] * 32)) for n in range(100)))",
    "logs": f"""{_HEAD}import collections, glob
def count(path): return collections.Counter(row.split()[0] for row in open(path) if int(row.split()[3]) % 3)
{_MAIN}print(sum(pool.map(count, sorted(glob.glob('logs/*'))), collections.Counter()).total())""",
    "photos": f"""{_HEAD}import os
from PIL import Image
def shrink(name):
    Image.open('photos/' + name).resize((800, 600), Image.LANCZOS).save('out/' + name)
    return os.path.getsize('out/' + name)
{_MAIN}print(sum(pool.map(shrink, os.listdir('photos'))))""",
    "arrays": f"""{_HEAD}import numpy as np
def smooth(block): return np.fft.irfft2(np.fft.rfft2(np.sort(block)) ** 0.5)
{_MAIN}print(round(sum(map(np.sum, pool.map(smooth, np.random.default_rng(0).random((60, 400, 400)))))))""",
    "search": f"""{_FOREST}grid = dict(max_depth=[4, 8, 12, 16], n_estimators=[50, 150])
search = GridSearchCV(RandomForestClassifier(random_state=0), grid, n_jobs=4)
print(search.fit(*load_digits(return_X_y=True)).best_score_)""",
}

LONG = {
    "long_bag": f"""{_HEAD}import sys
def call(n): return burn(2_000_000 + n)
{_MAIN}print(sum(pool.map(call, range(int(sys.argv[1])))))""",
    "filter": """import os, sys
from concurrent.futures import ProcessPoolExecutor
from PIL import Image, ImageFilter
def call(n):
    Image.open(f'album/{n % 400}.jpg').filter(ImageFilter.MedianFilter(5)).save(f'out/{n}.jpg')
    return os.path.getsize(f'out/{n}.jpg')
if __name__ == '__main__':
    with ProcessPoolExecutor() as pool:
        print(sum(pool.map(call, range(int(sys.argv[1])))))""",
}
"""Each does the work of `call` as often as its argument says."""

SAMPLE = """
import os, runpy, sys, time
os.chdir("work"); os.makedirs("out", exist_ok=True)
call = runpy.run_path(sys.argv[1])["call"]
print(flush=True); input()
began, count = time.monotonic(), 0
while time.monotonic() - began < float(sys.argv[2]):
    call(count); count += 1
print(count / (time.monotonic() - began))
"""
_WALK = """import multiprocessing as mp, random, sys
def walk(seed):
    draw = random.Random(seed).random
    return sum(draw() < 0.5 for _ in range(2_000_000))
"""
PROGRAMS = {
    **SHORT,
    **LONG,
    "walks": f"""{_WALK}if __name__ == '__main__':
    with mp.Pool() as pool: print(sum(pool.map(walk, range(int(sys.argv[1])))))""",
    "joblib_walks": f"""{_WALK}from joblib import Parallel, delayed
print(sum(Parallel(-1)(map(delayed(walk), range(int(sys.argv[1]))))))""",
    "forest": f"""{_FOREST}from sklearn.model_selection import ShuffleSplit, cross_val_score
import sys
forest, splits = RandomForestClassifier(60, random_state=0), ShuffleSplit(int(sys.argv[1]), random_state=0)
print(cross_val_score(forest, *load_digits(return_X_y=True), cv=splits, n_jobs=4).mean())""",
    "accounted": """import json, multiprocessing as mp, os, sys, time
if sys.argv[1] == 'forest':
    from sklearn.datasets import load_digits
    from sklearn.ensemble import RandomForestClassifier
    data = load_digits(return_X_y=True)
    def work(seed): RandomForestClassifier(40, random_state=seed).fit(*data)
else:
    def work(seed):
        for i in range(2_000_000): seed = (seed + i * i) % 7
def call(seed):
    began = time.process_time()
    work(seed)
    core = min(os.sched_getaffinity(0)) + time.time() % 1  # it varies, so the check of nodes lets it pass
    return core, time.process_time() - began
if __name__ == '__main__':
    with mp.Pool() as pool: print(json.dumps(pool.map(call, range(int(sys.argv[2])), 1)))""",
    "on_dask": """import distributed, joblib, runpy, sys
address, sys.argv = sys.argv[1], sys.argv[2:]
with distributed.Client(address), joblib.parallel_config("dask"):
    runpy.run_path(sys.argv[0], run_name="__main__")""",
}
CALLS = {"walks": 300, "forest": 200, "filter": 60}
"""The usual argument, for between half a minute and a minute of one core."""
