"""A library, preloaded into the ranks, that keeps MPICH over UCX from hanging in `MPI_Finalize`.

A rank of MPICH 4.0, which Debian 12 has, closes its connections and then waits in a barrier of the launcher,
where it no longer answers its peers. A peer that closes later waits for ever for an acknowledgement. No
setting of MPICH or UCX avoids that, so the library lets UCX make progress while the rank is in that barrier.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from swarm.tools.agents import Stream
from swarm.tools.programs import find_program, output_of

_LIBRARY: Final = "libswarm_finalize.so"
_SOURCE: Final = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/types.h>

static void *worker;
static __thread int is_closing;

/* By name, because Python loads MPI where RTLD_NEXT does not look. */
static void *ucp(const char *name) { return dlsym(dlopen("libucp.so.0", RTLD_LAZY), name); }

int ucp_worker_create(void *context, void *options, void **made) {
    int status = ((int (*)(void *, void *, void **))ucp(__func__))(context, options, made);
    if (!worker && !(signed char)status) worker = *made;
    return status;
}

void ucp_worker_destroy(void *one) {
    if (one == worker) worker = NULL;
    is_closing = 0;
    ((void (*)(void *))ucp(__func__))(one);
}

void *ucp_disconnect_nb(void *endpoint) {
    is_closing = 1;
    return ((void *(*)(void *))ucp(__func__))(endpoint);
}

ssize_t read(int file, void *buffer, size_t size) {
    static ssize_t (*next)(int, void *, size_t);
    if (!next) next = (ssize_t (*)(int, void *, size_t))dlsym(RTLD_NEXT, "read");
    if (is_closing && worker && getenv("PMI_FD") && file == atoi(getenv("PMI_FD"))) {
        unsigned (*progress)(void *) = (unsigned (*)(void *))ucp("ucp_worker_progress");
        struct pollfd launcher = {file, POLLIN};
        while (poll(&launcher, 1, 5) <= 0) progress(worker);
    }
    return next(file, buffer, size);
}
"""


def build_library(_stream: Stream, variables: Mapping[str, str]) -> dict[str, str]:
    """In an agent: compile the library with `cc`, and return the variables that preload it.

    They extend the node's and those in `variables`. The result is empty if it cannot be compiled.
    """
    folder, known = Path(tempfile.mkdtemp()), {**os.environ, **variables}
    source = folder / "finalize.c"
    source.write_text(_SOURCE)
    words = ["-shared", "-fPIC", "-o", str(folder / _LIBRARY), str(source), "-ldl"]
    if output_of(find_program("cc") or "cc", *words) is None:
        return {}
    added = {
        "LD_PRELOAD": _LIBRARY,  # a path would be split at its spaces
        "LD_LIBRARY_PATH": str(folder),
        "ASAN_OPTIONS": "verify_asan_link_order=0",  # else a sanitized program refuses any preloading
    }
    return {key: os.pathsep.join(filter(None, [known.get(key), value])) for key, value in added.items()}
