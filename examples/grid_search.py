"""Tune a support vector classifier with scikit-learn's grid search, whose fits run in the mesh.

    python examples/grid_search.py                 on the mesh that `swarm.connect()` finds
    python examples/grid_search.py --local 2       on a temporary mesh of two nodes

This computer and the nodes need scikit-learn. The data set is sent once, however many fits use it.
"""

import argparse

import joblib
from sklearn.datasets import load_digits
from sklearn.model_selection import GridSearchCV
from sklearn.svm import SVC

import swarm
import swarm.compat.joblib


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--local", type=int, metavar="NODES", help="start a temporary mesh on this computer")
    parser.add_argument("--folds", type=int, default=5, help="folds of the cross-validation")
    options = parser.parse_args()

    images, digits = load_digits(return_X_y=True)
    search = GridSearchCV(SVC(), {"C": [0.1, 1, 10], "gamma": [0.0001, 0.001]}, cv=options.folds, n_jobs=-1)

    swarm.compat.joblib.register()
    mesh = swarm.local(nodes=options.local) if options.local else swarm.connect()
    with mesh, joblib.parallel_config(backend="swarm"):
        search.fit(images, digits)
    print(f"best parameters: {search.best_params_}, accuracy {search.best_score_:.3f}")


if __name__ == "__main__":
    main()
