"""Compute a Fibonacci number with a process for each call of the recursion.

python examples/constellation_fibonacci.py 10           on this computer alone
swarm deploy examples/constellation_fibonacci.py 10     in the mesh

Fibonacci(10) takes 177 processes, and up to all of them live at once.
"""

import sys

from swarm.compat.constellation import Cpu, Mem, Pid, Receiver, Resources, Sender, init, spawn

SMALL = Resources(mem=40 * Mem.MIB, cpu=Cpu.CORE / 64)


def fibonacci(number: int) -> int:
    """Return the number at this place; 0 and 1 are their own."""
    if number < 2:
        return number
    children = [start(number - 1), start(number - 2)]
    return sum(Receiver[int](child).recv() for child in children)


def start(number: int) -> Pid:
    """Start a process that sends a Fibonacci number to this one."""
    return spawn(SMALL, lambda parent: Sender[int](parent).send(fibonacci(number)))


if __name__ == "__main__":
    init(SMALL)
    print(fibonacci(int(sys.argv[1]) if len(sys.argv) > 1 else 10))
