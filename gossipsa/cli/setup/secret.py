"""The secret in the command for other gateways: an enrolment key, and what they must know to fit in."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from typing import Any

from gossipsa.backends.addresses.groups import Member
from gossipsa.cli.setup.plan.pool_plan import parse_pool
from gossipsa.cli.setup.plan.toml_edit import TomlValue, parse_setting, toml_text
from gossipsa.identifiers import IpAddress, IpNetwork
from gossipsa.wire.codec import Decoder, Value, encode
from gossipsa.wire.enrolment import EnrolmentError
from gossipsa.wire.enrolment_key import EnrolmentKey, decode_enrolment_key
from gossipsa.wire.text_form import TextKind, to_text

Setting = tuple[str, str, TomlValue]
"""A table, a key and a value of gossipsa.toml."""
type GatewayPools = Mapping[str, tuple[str, ...] | None]
"""The pools of each gateway, as networks or ranges; None if they are unknown."""


class _Encoded(Value, frozen=True):
    key: bytes
    settings: tuple[str, ...]
    shared_pools: tuple[str, ...]
    attributes: tuple[tuple[str, str], ...]
    gateways: tuple[tuple[str, tuple[str, ...] | None], ...]


_SETUP_DECODER: Decoder[_Encoded] = Decoder(_Encoded)


@dataclass(frozen=True, slots=True, kw_only=True)
class SetupSecret:
    """The content of a `gossipsa-setup:` text."""

    key: EnrolmentKey
    """Its trust list pins the mesh's authorities."""
    settings: tuple[Setting, ...]
    shared_pools: Mapping[str, IpNetwork]
    """The pools that the gateways divide among themselves."""
    attributes: Mapping[str, str]
    """The settings of charon's attr plugin that came from those pools, such as DNS servers."""
    gateways: GatewayPools

    @property
    def floating_addresses(self) -> set[IpAddress]:
        """The service addresses and their groups. A network counts as its first address."""
        table: dict[str, Any] = {key: value for name, key, value in self.settings if name == "addresses"}
        found: set[IpAddress] = set()
        # A malformed value is reported when the configuration is planned.
        with suppress(ValueError, TypeError, LookupError, AttributeError):
            found.update(ip_network(each)[0] for each in table.get("takes", ()))
            found.update(
                Member.parse(text).address for each in table.get("group", ()) for text in each["addresses"]
            )
            for key in ("linked", "nat"):
                found.update(ip_address(text) for each in table.get(key, {}).values() for text in each)
        return found

    def text(self) -> str:
        """The secret as one line."""
        encoded = _Encoded(
            key=encode(self.key),
            settings=tuple(f"{table}.{key}={toml_text(value)}" for table, key, value in self.settings),
            shared_pools=tuple(f"{name}={network}" for name, network in self.shared_pools.items()),
            attributes=tuple(self.attributes.items()),
            gateways=tuple(self.gateways.items()),
        )
        return to_text(TextKind.SETUP, encode(encoded))


def decode_secret(data: bytes) -> SetupSecret:
    """Raises PeerError if the secret is malformed, or a signature is invalid."""
    encoded = _SETUP_DECODER.decode(data)
    try:
        return SetupSecret(
            key=decode_enrolment_key(encoded.key),
            settings=tuple(map(parse_setting, encoded.settings)),
            shared_pools=dict(map(parse_pool, encoded.shared_pools)),
            attributes=dict(encoded.attributes),
            gateways=dict(encoded.gateways),
        )
    except ValueError:
        raise EnrolmentError("one of its settings is damaged") from None
