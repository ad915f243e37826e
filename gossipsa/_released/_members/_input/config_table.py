from __future__ import annotations

import base64
import binascii


class ConfigTable:
    def take_key(self, key: str, size_bytes: int) -> bytes:
        """Base64 text of a fixed number of bytes."""
        try:
            value = base64.b64decode(self.take(key, str), validate=True)
        except (binascii.Error, ValueError):
            raise self.error(key, "is no base64 text") from None
        if len(value) != size_bytes:
            raise self.error(key, f"has {len(value)} bytes, but must have {size_bytes}")
        return value
