"""Keeps the thread pools of BLAS and OpenMP as large as the `cpus` of the task, unless the user sized them.

OpenBLAS, MKL, BLIS and NumExpr read ``OMP_NUM_THREADS`` when their own variable is not set, so a variable
that the user has set always wins.
"""

from __future__ import annotations

import math
import os
from typing import Final, final

_OPENMP: Final = "OMP_NUM_THREADS"
_ACCELERATE: Final = "VECLIB_MAXIMUM_THREADS"
_OWN_VARIABLES: Final = {
    "openblas": ("OPENBLAS_NUM_THREADS", "GOTO_NUM_THREADS"),
    "mkl": ("MKL_NUM_THREADS",),
    "blis": ("BLIS_NUM_THREADS",),
}


@final
class ThreadLimits:
    """The thread count of one executor."""

    def __init__(self) -> None:
        self.cpus = -1.0
        self._of_user: frozenset[str] | None = None

    def follow(self, cpus: float) -> None:
        """Set the count for a task with other `cpus` than the last, once its environment is entered."""
        self.cpus = cpus
        is_first = self._of_user is None
        if self._of_user is None:
            self._of_user = frozenset([name for name, value in os.environ.items() if value])
        if _OPENMP in self._of_user:
            return
        count = max(1, math.ceil(cpus))
        os.environ.update({name: str(count) for name in (_OPENMP, _ACCELERATE) if name not in self._of_user})
        if is_first:
            return
        # Libraries that are loaded have read the variables already.
        import threadpoolctl

        for library in threadpoolctl.ThreadpoolController().lib_controllers:
            if self._of_user.isdisjoint(_OWN_VARIABLES.get(library.internal_api, ())):
                library.set_num_threads(count)
