"""Makes CPython for Linux what Termux builds. A `.pth` file imports it, so `-I` does not avoid it.

Paths are those of termux-packages.
"""

import os
import posix
import sys

# packages/python/build.sh: what `os` loses by each setting that is "no". Python has substitutes for the
# others, which are wcsftime, ftime, getlogin_r, sem_clockwait and close_range.
CONFIGURED_OUT = {
    "ac_cv_header_sys_xattr_h": ("getxattr", "listxattr", "removexattr", "setxattr"),
    "ac_cv_func_linkat": ("link",),
    "ac_cv_func_getloadavg": ("getloadavg",),
    "ac_cv_func_copy_file_range": ("copy_file_range",),
    "ac_cv_func_preadv2": ("RWF_NOWAIT", "RWF_HIPRI"),
    "ac_cv_func_pwritev2": ("RWF_DSYNC", "RWF_SYNC", "RWF_APPEND"),
}
API_LEVEL = 24
NOT_IN_API = ("memfd_create", "posix_spawn", "posix_spawnp", "pidfd_open", "confstr")
_access = posix.access


def access(path, mode, *, dir_fd=None, effective_ids=False, follow_symlinks=True):
    """packages/python/build.sh: ac_cv_func_faccessat=no."""
    if dir_fd is not None or effective_ids or not follow_symlinks:
        raise NotImplementedError("access: option unavailable on this platform")
    return _access(path, mode)


sys.platform = "android"
sys.getandroidapilevel = lambda: API_LEVEL
os.access = access
os.supports_fd.discard(os.execve)  # ac_cv_func_fexecve=no
os.defpath = os.path.defpath = f"{sys.base_prefix}/bin"  # packages/python/0001-fix-hardcoded-paths.patch
for name in (*NOT_IN_API, *[name for names in CONFIGURED_OUT.values() for name in names]):
    for module in (os, posix):
        vars(module).pop(name, None)
    if name in os.__all__:
        os.__all__.remove(name)
vars(sys.modules["_signal"]).pop("pidfd_send_signal", None)
