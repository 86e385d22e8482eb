"""Compressing what is sent, where that makes it arrive sooner.

A link to another host is taken for a slow one until it has shown otherwise. It shows its rate only while
bytes wait for it, which they never do behind a slower compressor. So a verdict holds for `CREDIT_BYTES`, and
then bytes travel as they are until the link is seen to be slow again.
"""

from __future__ import annotations

import time
import zlib
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.net.streams.tls import TlsStream, count_unacknowledged

SIZE_MIN: Final = 1024
SAMPLE_SIZE: Final = 16 * 1024
TRUSTED_SAMPLES: Final = 8
"""A sample speaks for so many times its size."""
CREDIT_BYTES: Final = 32 * 1024 * 1024
"""Also the most that is compressed in one piece, which is in memory."""
ASSUMED_BYTES_S: Final = 3e6
FAST_BYTES_S: Final = 50e6
"""A link of this rate is faster than any compressor."""
WORTH_SHARE: Final = 0.9
"""Compressing and sending must take less than this share of the time that sending alone takes."""
MEASURED_BYTES_MIN: Final = 256 * 1024
MEASURED_S_MIN: Final = 0.02
"""A rate counts if it rests on so many bytes, or on so long a wait."""
RATES_KEPT: Final = 4
"""The best of so many rates counts: a busy processor at either end makes a single one look slow."""
UNACKNOWLEDGED_MAX: Final = 3000
"""TCP may delay the acknowledgement of so many bytes on any link."""


def is_worth_it(sample: bytes | memoryview, link_bytes_s: float) -> bool:
    """Return whether bytes like these cross a link sooner if this processor compresses them first."""
    began_s = time.thread_time()
    size = len(zlib.compress(sample, 1))
    return size + (time.thread_time() - began_s) * link_bytes_s < WORTH_SHARE * len(sample)


def deflate(pieces: Iterable[bytes | memoryview]) -> bytes:
    """Return bytes in the zlib format, at its fastest level."""
    packer = zlib.compressobj(1)
    return b"".join([*map(packer.compress, pieces), packer.flush()])


def inflate_untrusted(data: bytes | memoryview, size_max: int) -> bytes:
    """Return what :func:`deflate` was given; DecodeError if that is something else or too long."""
    unpacker = zlib.decompressobj()
    try:
        plain = unpacker.decompress(data, size_max + 1)
    except zlib.error as error:
        raise DecodeError(f"compressed bytes are damaged: {error}") from None
    if len(plain) > size_max or not unpacker.eof or unpacker.unused_data:
        raise DecodeError(f"compressed bytes are cut, or stand for more than {size_max}")
    return plain


@final
class Compression:
    """Decides what is compressed on one link.

    Attributes:
        is_cpu_taken: returns whether compressing would delay work that someone waits for.
    """

    def __init__(self) -> None:
        self.is_cpu_taken: Callable[[], bool] = bool
        self._link_bytes_s = ASSUMED_BYTES_S
        self._rates: Final = deque[float](maxlen=RATES_KEPT)
        self._credit = CREDIT_BYTES
        self._is_wanted, self._trusted = False, 0  # what the last sample said, and for how many more bytes
        self._looked_at, self._delivered, self._written = 0.0, 0, 0

    def may_want(self, size: int) -> bool:
        """Return whether so many bytes are worth a sample."""
        is_slow = self._link_bytes_s < FAST_BYTES_S
        return is_slow and SIZE_MIN <= size <= self._credit and not self.is_cpu_taken()

    def wants(self, size: int, sample: bytes | memoryview) -> bool:
        """Return whether to compress so many bytes, of which `sample` has all or at least `SAMPLE_SIZE`."""
        if not self.may_want(size):
            return False
        self._credit -= size
        self._trusted -= size
        if self._trusted < 0:
            start = max(0, len(sample) - SAMPLE_SIZE) // 2
            middle = memoryview(sample)[start : start + SAMPLE_SIZE]
            self._is_wanted = is_worth_it(middle, self._link_bytes_s)
            self._trusted = TRUSTED_SAMPLES * len(middle)
        return self._is_wanted

    def note_rate(self, size: int, seconds: float) -> None:
        """Take that the link was busy for so long with so many bytes."""
        if size >= MEASURED_BYTES_MIN or seconds >= MEASURED_S_MIN:
            self._rates.append(size / max(seconds, 1e-6))
            self._link_bytes_s = max(self._rates)
            self._credit = CREDIT_BYTES

    def look(self, stream: TlsStream, was_waiting: bool = False) -> None:
        """Measure the link if it has been busy since the last look; call it before and after writing.

        `was_waiting`: the caller knows that, since it has waited for the socket.
        """
        now, delivered = time.monotonic(), stream.sent_bytes - count_unacknowledged(stream.socket)
        if was_waiting or self._delivered <= delivered < self._written - UNACKNOWLEDGED_MAX:
            self.note_rate(delivered - self._delivered, now - self._looked_at)
        self._looked_at, self._delivered = now, delivered
        self._written = stream.sent_bytes + stream.unsent_bytes
