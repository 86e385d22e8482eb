"""Makes the kernel say that it has no Landlock, as that of Raspberry Pi OS does.

Put this folder on PYTHONPATH, or run `python sitecustomize.py COMMAND...`.
"""

import ctypes
import errno
import os
import struct
import sys

LANDLOCK_CREATE_RULESET, PR_SET_SECCOMP, PR_SET_NO_NEW_PRIVS = 444, 22, 38
STEPS = [
    (0x20, 0, 0, 0),  # load the number of the call
    (0x15, 0, 1, LANDLOCK_CREATE_RULESET),
    (0x06, 0, 0, 0x00050000 | errno.ENOSYS),
    (0x06, 0, 0, 0x7FFF0000),  # allow
]

code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in STEPS))
program, prctl = struct.pack("HP", len(STEPS), ctypes.addressof(code)), ctypes.CDLL(None).prctl
if prctl(PR_SET_SECCOMP, 2, program, 0, 0):  # only root may filter and keep its privileges
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    assert prctl(PR_SET_SECCOMP, 2, program, 0, 0) == 0
if __name__ == "__main__":
    os.execvp(sys.argv[1], sys.argv[1:])
