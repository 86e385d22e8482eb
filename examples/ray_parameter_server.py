"""Fit a line with a Ray program: tasks compute gradients, and an actor holds the parameters.

python examples/ray_parameter_server.py     in the running mesh, or on this computer if there is none
"""

from typing import Any

from swarm.compat import ray

Points = list[tuple[float, float]]


@ray.remote
class Parameters:
    """The slope and the intercept."""

    def __init__(self) -> None:
        self.line = (0.0, 0.0)

    def step(self, *gradients: tuple[float, float]) -> tuple[float, float]:
        """Descend along the mean of some gradients, and return the new line."""
        for slope, intercept in gradients:
            rate = 0.4 / len(gradients)
            self.line = (self.line[0] - rate * slope, self.line[1] - rate * intercept)
        return self.line


@ray.remote
def gradient(line: tuple[float, float], points: Points) -> tuple[float, float]:
    """Return the gradient of the mean squared error."""
    errors = [(line[0] * x + line[1] - y, x) for x, y in points]
    return 2 * sum(error * x for error, x in errors) / len(points), 2 * sum(
        error for error, _ in errors
    ) / len(points)


def main() -> None:
    """Train on four shards of points on the line y = 3x + 1."""
    ray.init(num_cpus=2)
    shards = [ray.put([(x / 500, 3 * x / 500 + 1) for x in range(first - 500, 500, 4)]) for first in range(4)]
    server: Any = Parameters.remote()  # type: ignore[attr-defined]
    line = server.step.remote()
    for _ in range(30):  # nothing waits here: references are passed on as arguments
        line = server.step.remote(*[gradient.remote(line, shard) for shard in shards])
    print("y = {:.2f}x + {:.2f}".format(*ray.get(line)))


if __name__ == "__main__":
    main()
