"""The programs of `tests.bench.gain`."""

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
    "bag": f"{_HEAD}{_MAIN}print(sum(pool.map(burn, [2_000_000] * 150)))",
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
search = GridSearchCV(RandomForestClassifier(random_state=0), grid, n_jobs=-1)
print(search.fit(*load_digits(return_X_y=True)).best_score_)""",
}

LONG = {
    "long_bag": f"""{_HEAD}import sys
def call(n): return burn(2_000_000 + n)
{_MAIN}print(sum(pool.map(call, range(int(sys.argv[1])))))""",
    "grid": f"""{_FOREST}import sys
X, y = load_digits(return_X_y=True)
def call(n): return RandomForestClassifier(random_state=n).fit(X[360:], y[360:]).score(X[:360], y[:360])
if __name__ == '__main__':
    grid = dict(random_state=range(int(sys.argv[1]) // 5))
    search = GridSearchCV(RandomForestClassifier(), grid, n_jobs=-1, refit=False).fit(X, y)
    print(search.best_params_, search.cv_results_['mean_test_score'].sum())""",
    "evolution": """import sys
from scipy.optimize import differential_evolution
def cost(x):
    stiffness, damping, place, speed = map(float, x)
    for _ in range(1_000_000):
        speed -= 1e-6 * (stiffness * place + damping * speed)
        place += 1e-6 * speed
    return (place - 1) ** 2 + speed**2
def call(n): return cost([1, 1, 1, 1])
if __name__ == '__main__':
    options = dict(seed=1, maxiter=int(sys.argv[1]) // 60 - 1, tol=0, updating='deferred', polish=False)
    found = differential_evolution(cost, [(0, 5)] * 4, workers=-1, **options)
    print(found.x, found.fun, found.nfev)""",
    "filter": """import os, sys
from concurrent.futures import ProcessPoolExecutor
from PIL import Image, ImageFilter
def call(n):
    Image.open(f'album/{n % 400}.jpg').filter(ImageFilter.MedianFilter(5)).save(f'out/{n}.jpg')
    return os.path.getsize(f'out/{n}.jpg')
if __name__ == '__main__':
    with ProcessPoolExecutor() as pool:
        print(sum(pool.map(call, range(int(sys.argv[1])))))""",
    "eight": f"""{_HEAD}import sys, time
def call(n):
    end = time.process_time() + 0.1
    while time.process_time() < end: burn(5000)
    return n
def long_call(count): return sum(map(call, range(count)))
{_MAIN}print(pool.map(long_call, [int(sys.argv[1]) // 8] * 8))""",
}
"""Each does the work of `call` as often as its argument says."""
MULTIPLES = {"grid": 5, "evolution": 60, "eight": 8}
"""Of which that argument is a multiple."""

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
ON_DASK = """
import distributed, joblib, runpy, sys
address, sys.argv = sys.argv[1], sys.argv[2:]
with distributed.Client(address), joblib.parallel_config("dask"):
    runpy.run_path(sys.argv[0], run_name="__main__")
"""
