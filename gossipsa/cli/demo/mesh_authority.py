"""A temporary mesh authority that writes each gateway's key, mesh identity and trust list."""

import time
from pathlib import Path

from gossipsa.cli.demo.client_states import Draw
from gossipsa.key_files import trust_list_text, write_gateway_key
from gossipsa.wire.authority import first_trust_list, issue, revoke
from gossipsa.wire.codec import encode
from gossipsa.wire.gateway_keys import SEED_BYTES, GatewayKeys
from gossipsa.wire.identity import SERIAL_BYTES, make_request
from gossipsa.wire.signing import SIGNING_KEY_BYTES, SigningKey
from gossipsa.wire.text_form import TextKind, to_text

_DAY_S = 86_400


class MeshAuthority:
    """The authority of a temporary mesh. Its key exists only in memory.

    Args:
        mesh: the label of the mesh.
        draw: source of keys.
        days: how long the mesh identities are valid.
    """

    def __init__(self, mesh: str, draw: Draw, *, days: int = 365) -> None:
        self._days = days
        self._draw = draw
        self._key = SigningKey.from_seed(draw(SIGNING_KEY_BYTES))
        self._trust = first_trust_list(mesh, self._key)

    def write_trust(self, file: Path) -> None:
        file.write_bytes(trust_list_text(encode(self._trust)))

    def write_trust_without(self, name: str, file: Path) -> None:
        """Write the next version of the trust list, which revokes a gateway."""
        revoked = revoke(self._trust, self._key, names=(name,), now_s=int(time.time()))
        file.write_bytes(trust_list_text(encode(revoked)))

    def enrol(self, name: str, *, site: str, zone: str, key_file: Path, identity_file: Path) -> None:
        """Generate and write a gateway's key and mesh identity."""
        seed = self._draw(SEED_BYTES)
        write_gateway_key(key_file, seed)
        now_s = int(time.time())
        identity = issue(
            self._trust,
            self._key,
            make_request(GatewayKeys.from_seed(seed)),
            name=name,
            site=site,
            zone=zone,
            serial=self._draw(SERIAL_BYTES),
            not_before_s=now_s,
            not_after_s=now_s + self._days * _DAY_S,
        )
        identity_file.write_text(to_text(TextKind.IDENTITY, encode(identity)) + "\n")
