"""Framing of the mesh's TCP connections: a big-endian u32 length, then the payload. No IO."""

import struct

from gossipsa.errors import PeerError
from gossipsa.wire.sessions import FRAME_BYTES_MAX

_LENGTH = struct.Struct("!I")


class FrameError(PeerError):
    """A frame has an invalid length, so the rest of the stream cannot be parsed."""


def encode_frame(data: bytes) -> bytes:
    """Prefix a payload of 1 to FRAME_BYTES_MAX bytes with its length."""
    assert 1 <= len(data) <= FRAME_BYTES_MAX
    return _LENGTH.pack(len(data)) + data


class FrameReader:
    """Splits a byte stream into frames. Buffers at most one incomplete frame and the latest chunk."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    @property
    def is_between_frames(self) -> bool:
        """True if no frame is partly received."""
        return not self._buffer

    @property
    def held_bytes(self) -> int:
        """The buffered size of the incomplete frame."""
        return len(self._buffer)

    def feed(self, chunk: bytes | bytearray) -> list[bytes]:
        """Consume a chunk, and return the frames that it completes.

        Raises:
            FrameError: a length of zero, or above FRAME_BYTES_MAX.
        """
        self._buffer += chunk
        frames: list[bytes] = []
        start = 0
        while len(self._buffer) - start >= _LENGTH.size:
            (size,) = _LENGTH.unpack_from(self._buffer, start)
            if not 1 <= size <= FRAME_BYTES_MAX:
                raise FrameError(f"invalid frame length: {size} bytes")
            end = start + _LENGTH.size + size
            if len(self._buffer) < end:
                break
            frames.append(bytes(self._buffer[start + _LENGTH.size : end]))
            start = end
        del self._buffer[:start]
        return frames
