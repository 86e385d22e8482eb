"""The choice of a TLS cipher: ChaCha20 if either end lacks AES instructions, as a Raspberry Pi 4 does.

Such a machine lists ChaCha20 first. As a server it then chooses it, and every server follows a client that
lists it first. All ciphers stay enabled, so peers of any release still connect.
"""

from __future__ import annotations

import contextlib
import functools
import math
import ssl
import sys
import time
from typing import Final

from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305

_CHACHA_FIRST: Final = "TLS_CHACHA20_POLY1305_SHA256:TLS_AES_256_GCM_SHA384:TLS_AES_128_GCM_SHA256"
_OP_PRIORITIZE_CHACHA: Final = 1 << 21
"""An option of OpenSSL for which the ssl module has no name."""
_SLOWDOWN_MAX: Final = 1.5
"""With its instructions AES takes about as long as ChaCha20 or less; without them, several times as long."""


def order_ciphers(context: ssl.SSLContext) -> None:
    """Make a context of either side prefer the cipher that suits both ends."""
    context.options |= _OP_PRIORITIZE_CHACHA
    if is_aes_slow():
        _set_ciphersuites(context, _CHACHA_FIRST)


@functools.cache
def is_aes_slow() -> bool:
    """Return whether AES is much slower than ChaCha20 here, by encrypting a few records with each.

    The processor's flags are not readable everywhere, and do not say whether OpenSSL uses them.
    """
    key, nonce, record = bytes(32), bytes(12), bytes(16384)
    ciphers = (AESGCM(key).encrypt, ChaCha20Poly1305(key).encrypt)
    best_s = [math.inf, math.inf]
    for index in (0, 1) * 5:
        began = time.perf_counter()
        ciphers[index](nonce, record, None)
        best_s[index] = min(best_s[index], time.perf_counter() - began)
    return best_s[0] > _SLOWDOWN_MAX * best_s[1]


def _set_ciphersuites(context: ssl.SSLContext, suites: str) -> None:
    """Set the ciphers of TLS 1.3; before Python 3.15, only where OpenSSL is a shared library."""
    if hasattr(context, "set_ciphersuites"):
        context.set_ciphersuites(suites)
    elif sys.implementation.name == "cpython" and sys.version_info < (3, 15):
        # OPENSSL_CONF would do too, but only before a process loads OpenSSL, and tasks would inherit it.
        with contextlib.suppress(ImportError, AttributeError, OSError):
            import _ssl
            import ctypes

            function = ctypes.CDLL(_ssl.__file__).SSL_CTX_set_ciphersuites
            # In these versions, the SSL_CTX pointer is the first field after the object's header.
            function(ctypes.c_void_p.from_address(id(context) + object.__basicsize__), suites.encode())
