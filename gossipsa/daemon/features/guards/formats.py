"""Client networks as JSON: in answers to other gateways, and in the state directory."""

from collections.abc import Iterable, Mapping
from ipaddress import ip_network
from typing import Annotated

import msgspec
from msgspec import Meta

from gossipsa.backends.guards.home_networks import NETWORKS_MAX, HomeNetworks
from gossipsa.backends.kernel.prefix import Prefix, prefix_of
from gossipsa.identifiers import GatewayName

_Networks = Annotated[tuple[str, ...], Meta(max_length=4 * NETWORKS_MAX)]


class _Answer(msgspec.Struct):
    home: Annotated[str, Meta(max_length=64)]
    networks: _Networks


class _SavedHome(msgspec.Struct):
    published: _Networks | None
    seen: _Networks
    guarded: bool


class _Saved(msgspec.Struct):
    homes: dict[str, _SavedHome]
    served_in: str = ""
    """The kernel's boot ID when a client last connected to this gateway."""


def encode_answer(home: GatewayName, networks: Iterable[Prefix]) -> bytes:
    """Encode the client networks of a home gateway for another gateway."""
    return msgspec.json.encode(_Answer(home, _texts(networks)))


def decode_answer(data: bytes) -> tuple[GatewayName, list[Prefix]]:
    """Decode the result of `encode_answer`. Raises ValueError."""
    try:
        answer = msgspec.json.decode(data, type=_Answer)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(str(error)) from None
    return GatewayName(answer.home), _prefixes(answer.networks)


def encode_saved(homes: Mapping[GatewayName, HomeNetworks], *, served_in: str) -> bytes:
    """Encode the state file."""
    saved = {
        str(name): _SavedHome(
            None if home.published is None else _texts(home.published), _texts(home.seen), home.is_guarded
        )
        for name, home in homes.items()
    }
    return msgspec.json.format(msgspec.json.encode(_Saved(saved, served_in))) + b"\n"


def decode_saved(data: bytes) -> tuple[dict[GatewayName, HomeNetworks], str]:
    """Decode the state file. Raises ValueError."""
    try:
        saved = msgspec.json.decode(data, type=_Saved)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(str(error)) from None
    homes = {}
    for name, entry in saved.homes.items():
        home = homes[GatewayName(name)] = HomeNetworks()
        if entry.published is not None:
            home.publish(_prefixes(entry.published))
        home.add(_prefixes(entry.seen))
        if entry.guarded:
            home.guard()
    return homes, saved.served_in


def _texts(networks: Iterable[Prefix]) -> tuple[str, ...]:
    return tuple(sorted(map(str, networks)))


def _prefixes(texts: Iterable[str]) -> list[Prefix]:
    return [prefix_of(ip_network(text)) for text in texts]
