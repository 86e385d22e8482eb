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
    "progress": """
        from tqdm.contrib.concurrent import process_map
        def digits(n):
            return sum(map(int, str(7**n)))
        if __name__ == "__main__":
            print(process_map(digits, range(200), chunksize=5))
    """,
}
