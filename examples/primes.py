"""An ordinary process pool. `swarm python examples/primes.py` lets the nodes help with its calls."""

from math import isqrt
from multiprocessing import Pool


def count_primes(start):
    numbers = range(max(start, 2), start + 20_000)
    return sum(all(n % d for d in range(2, isqrt(n) + 1)) for n in numbers)


if __name__ == "__main__":
    with Pool() as pool:
        print(sum(pool.map(count_primes, range(0, 5_000_000, 20_000))), "primes")
