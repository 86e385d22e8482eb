"""Everyday programs with process pools, as their users would write them."""

PACKAGES = ("pillow", "scikit-learn", "tqdm")

PHOTOS = """
    import pathlib, random
    from PIL import Image
    pathlib.Path("photos").mkdir()
    for number in range(36):
        noise = Image.frombytes("RGB", (400, 300), random.Random(number).randbytes(360_000))
        noise.resize((1600, 1200)).save(f"photos/{number}.jpg", quality=85)
"""
EFFECTS = """
    import multiprocessing, os, pathlib, sys, time, uuid
    def step(n):
        pathlib.Path(f"out/{n}").write_text(str(n * n))
        with open("out/rows", "a") as rows:
            rows.write(f"{n}\\n")
        print(f"call {n}\\n", end="", flush=True)
        time.sleep(float(sys.argv[1]))
        return n, f"{os.getuid()}:{uuid.uuid4()}"
    if __name__ == "__main__":
        os.mkdir("out")
        with multiprocessing.Pool() as pool, open(f"{os.getcwd()}.remote", "ab", 0) as remote:
            for first in range(0, 150 * int(sys.argv[2]), 150):
                total = 0
                for n, user in pool.imap_unordered(step, range(first, first + 150)):
                    total += int(pathlib.Path(f"out/{n}").read_text())
                    remote.write(b"" if user.startswith(f"{os.getuid()}:") else b".")
                print("round", total, flush=True)
                if os.path.exists("../stop"):
                    break
"""
"""Takes a call's seconds and the most rounds. Beside its folder, it writes a byte for each result of a board.

The user's id tells those apart, and passes the check of results because it is part of a word that varies.
"""
PROGRAMS = {
    "thumbnails": """
        from concurrent.futures import ProcessPoolExecutor
        from pathlib import Path
        from PIL import Image
        def shrink(path):
            with Image.open(path) as image:
                image.thumbnail((200, 200))
                image.save(Path("out") / path.name)
                return path.name, image.size
        if __name__ == "__main__":
            Path("out").mkdir()
            with ProcessPoolExecutor() as pool:
                print(list(pool.map(shrink, sorted(Path("photos").iterdir()))))
    """,
    "monte_carlo": """
        import dataclasses, multiprocessing, pathlib, random, sys
        @dataclasses.dataclass
        class Tally:
            hits: int
            log: pathlib.Path
        def setup(count):
            global draws
            draws = count
        def throw(seed):
            generator, log = random.Random(seed), pathlib.Path(__file__).parent / "out/log"
            hits = sum(generator.random() ** 2 + generator.random() ** 2 < 1 for _ in range(draws))
            with log.open("a") as file:
                print(seed, hits, file=file)
            return Tally(hits, log)
        if __name__ == "__main__":
            pathlib.Path("out").mkdir()
            with multiprocessing.Pool(initializer=setup, initargs=[int(sys.argv[1])]) as pool:
                print(pool.map(throw, range(60)))
    """,
    "grid_search": """
        from sklearn.datasets import load_digits
        from sklearn.model_selection import GridSearchCV
        from sklearn.svm import SVC
        search = GridSearchCV(SVC(), {"C": [1, 10], "gamma": [0.0001, 0.001]}, cv=3, n_jobs=-1)
        search.fit(*load_digits(return_X_y=True))
        print(search.best_params_, search.cv_results_["mean_test_score"])
    """,
    "evolution": """
        from scipy.optimize import differential_evolution
        def cost(x, shift):
            return float(((x - shift) ** 2).sum())
        if __name__ == "__main__":
            options = dict(args=(1.5,), seed=1, maxiter=15, updating="deferred", polish=False)
            found = differential_evolution(cost, [(-5, 5)] * 3, workers=-1, **options)
            print(found.x, found.fun, found.nfev)
    """,
    "settings": """
        import argparse, calendar, collections, copy, csv, dataclasses, datetime, decimal, enum, fractions
        import functools, glob, gzip, hashlib, inspect, json, locale, mimetypes, multiprocessing, pathlib
        import pickle, platform, random, shutil, socket, sqlite3, string, traceback, typing, urllib.parse
        import urllib.request, uuid, zipfile
        import numpy as np, scipy.stats
        from PIL import Image, ImageFile
        def configure():
            argparse.ArgumentParser().parse_known_args(), datetime.datetime.strptime("2020", "%Y")
            copy.deepcopy(list(pathlib.Path().glob("*"))), inspect.stack(), platform.platform(), uuid.uuid4()
            mimetypes.add_type("text/own", ".own"), calendar.setfirstweekday(3), calendar.month_name[1]
            csv.register_dialect("bars", delimiter="|"), urllib.parse.quote("a b"), string.Template("$a")
            decimal.getcontext().prec, ImageFile.LOAD_TRUNCATED_IMAGES = 4, True
            np.random.seed(1), np.set_printoptions(precision=2), Image.open("photos/0.jpg").load()
        def look(_):
            found = mimetypes.guess_type("a.own"), calendar.firstweekday(), csv.get_dialect("bars").delimiter
            state = np.random.get_state()  # each call draws the same, whichever worker it is on
            drawn = str(scipy.stats.norm.rvs(size=2))
            np.random.set_state(state)
            return found, decimal.Decimal(1) / 3, ImageFile.LOAD_TRUNCATED_IMAGES, drawn
        configure()
        if __name__ == "__main__":
            for method in ("fork", "spawn"):
                with multiprocessing.get_context(method).Pool() as pool:
                    print(pool.map(look, range(12), 1))
    """,
    "progress": """
        from tqdm.contrib.concurrent import process_map
        def digits(n):
            return sum(map(int, str(7**n)))
        if __name__ == "__main__":
            print(process_map(digits, range(200), chunksize=5))
    """,
}
