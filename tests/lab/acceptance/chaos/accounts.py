"""Turns a history's clients into users, and writes the gateways' connections for them."""

import dataclasses
from collections.abc import Iterable, Sequence

from tests.lab.acceptance.chaos.layouts import Entrance
from tests.lab.acceptance.chaos.timers import timers_of
from tests.lab.acceptance.clients import SERVER_ID, User
from tests.lab.client_kind import Authentication
from tests.lab.stand_ins import STAND_INS

_CONNECTION = f"""
connections {{{{
    {{name}} {{{{
        version = 2
        # Windows offers no better group by default.
        proposals = default, aes256-sha256-modp1024
        {{options}}
        local {{{{
            {{local}}
            id = {SERVER_ID}
        }}}}
        remote {{{{
            {{remote}}
        }}}}
        children {{{{
            net {{{{
                {{child}}
            }}}}
        }}}}
    }}}}
}}}}
"""
_TUNNEL = "local_ts = 10.0.0.0/16, fd00:8::/64\nremote_ts = {}"
_CERTIFICATE = f"auth = pubkey\ncerts = {SERVER_ID}.pem"
_ROAD_WARRIORS = {"staff": "auth = eap-mschapv2\neap_id = %any", "devices": "auth = pubkey"}


def user_for(name: str, traits: frozenset[str], number: int, entrances: Sequence[Entrance]) -> User:
    fitting = [each for each in entrances if (":" in each.address) == ("ipv6" in traits)]
    entrance = fitting[(2 if "third" in traits else "second" in traits) % len(fitting)]
    user = User(
        name=name,
        server=entrance.address,
        is_behind_nat=not traits & {"public", "ipv6", "transport"},
        has_mobike=not traits & {"no-mobike", "transport"},
        is_transport="transport" in traits,
        is_initiator_only="initiator-only" in traits,
        gateway_options="dpd_delay = 5s\nunique = replace" if "policed" in traits else "",
        dpd_delay_s=10 if "dpd" in traits else 0,
        network=f"{entrance.sites}.{100 + number}.0/24" if traits & {"site", "libreswan"} else "",
        settings=f"make_before_break = {'yes' if 'make-before-break' in traits else 'no'}",
    )
    if timers := timers_of(traits):
        user = dataclasses.replace(
            user,
            gateway_options=f"{user.gateway_options}\n{timers.gateway_options}",
            gateway_child_options=timers.gateway_child_options,
            options=timers.own_options,
            child_options=timers.own_child_options,
        )
    if "refuses-rekeys" in traits:
        # It insists on a PFS group that the gateways do not propose.
        return dataclasses.replace(user, esp="aes256gcm16-modp3072")
    if stand_in := next((each for each in STAND_INS if each.name in traits), None):
        return dataclasses.replace(
            user,
            ike=stand_in.ike,
            esp=stand_in.esp,
            is_initiator_only=True,
            has_certificate=stand_in.authentication is Authentication.CERTIFICATE,
            settings=f"{user.settings}\nkeep_alive = {stand_in.keep_alive_s}s\nfollow_redirects = no\n"
            + stand_in.timers,
        )
    return user


def for_road_warriors(entrances: Sequence[Entrance], *, names_addresses: bool) -> str:
    """Return a swanctl.conf in which each entrance has a pool, for users with passwords and certificates."""
    text = ""
    for number, entrance in enumerate(entrances):
        for name, remote in _ROAD_WARRIORS.items():
            text += _CONNECTION.format(
                name=f"{name}{number}",
                options=_pool(number, entrance.address if names_addresses else "%any"),
                local=_CERTIFICATE,
                remote=remote,
                child=_TUNNEL.format("dynamic"),
            )
        text += f"pools {{\n    pool{number} {{\n        addrs = {entrance.pool}\n    }}\n}}\n"
    return f"{text}include conf.d/*.conf\n"


def for_sites(users: Iterable[User]) -> str:
    return "".join(
        _CONNECTION.format(
            name=each.name,
            options=each.gateway_options,
            local="auth = psk",
            remote=f"auth = psk\nid = {each.name}",
            child=(_TUNNEL.format(each.network) if each.network else "mode = transport")
            + f"\n{each.gateway_child_options}",
        )
        for each in users
        if not each.has_virtual_ip
    )


def for_single_road_warriors(users: Iterable[User], addresses: Sequence[str]) -> str:
    """Return a connection for each road warrior with options. charon prefers it, since it names the identity.

    Args:
        addresses: those that the gateway's connections name, in the order of their pools.
    """
    return "".join(
        _CONNECTION.format(
            name=each.name,
            options=(_pool(addresses.index(each.server), each.server) if addresses else _pool(0, "%any"))
            + f"\n{each.gateway_options}",
            local=_CERTIFICATE,
            remote=f"{_ROAD_WARRIORS['devices' if each.has_certificate else 'staff']}\nid = {each.name}",
            child=f"{_TUNNEL.format('dynamic')}\n{each.gateway_child_options}",
        )
        for each in users
        if each.has_virtual_ip and each.gateway_options
    )


def _pool(number: int, address: str) -> str:
    return f"pools = pool{number}\nlocal_addrs = {address}"
