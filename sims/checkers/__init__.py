"""Checkers: what must never happen, and what must happen in the end, judged from outside the nodes.

They watch what crosses the boundary of a node (`sims.mesh.observer`), read frames with a decoder of their own
written against docs/internals/wire.md, look at disks, and know the truth of the simulation. They use nothing
of the code they judge.

S1 to S10 and L1 to L9 are the invariants listed in docs/internals/simulation-testing.md; D1 to D4 are
about detection, E1 to E7 about execution.
"""
