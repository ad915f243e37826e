"""Whether a client would go on in a charon as it is configured, and why not. No IO.

Charon itself takes nearly everything that it is told, and only logs what it could not do with it.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NoReturn

from gossipsa.ikev2.prf import prf_key_bytes
from gossipsa.ikev2.registry import PrfTransform
from gossipsa.ipsec.cipher_suite import UnsupportedTransformError, cipher_suite
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSa, IpsecMode
from gossipsa.ipsec.traffic_selector import TrafficSelector
from gossipsa.ipsec.transforms import EncryptionTransform, IntegrityTransform
from gossipsa.replication.obstacles import Obstacle
from gossipsa.strongswan.errors import CharonRefusedError
from gossipsa.strongswan.ha_attributes import CONDITION_PPK, Attribute, WireFormat
from gossipsa.strongswan.import_datagrams import import_datagrams, is_surely_short
from gossipsa.strongswan.sa_listing import AddressRange, Connections, ListedChild


@dataclass(frozen=True, slots=True, kw_only=True)
class CharonMeans:
    """What a charon has to serve clients with."""

    connections: Connections
    algorithms: frozenset[str] = frozenset()
    """Names of those that its plugins have, as VICI tells them; none if it does not tell."""
    formats: tuple[WireFormat, ...]
    """Of HA messages. It speaks one of them."""
    message_bytes_max: int
    """Of the HA messages that it reads."""
    plugins: frozenset[str] = frozenset()
    """Names of its loaded plugins; empty if unknown."""


def plugin_obstacle(plugins: Collection[str]) -> str:
    """Why a charon with these plugins can neither give nor take clients; empty if it can, or is unknown."""
    if "kernel-libipsec" in plugins:
        return Obstacle.LIBIPSEC.because(
            "charon processes ESP in user space, and gossipsa needs the SAs in the kernel; "
            "set charon.plugins.kernel-libipsec.load = no and restart charon"
        )
    if plugins and "ha" not in plugins:
        return Obstacle.NO_HA_PLUGIN.because(
            "charon runs without its ha plugin, through which gossipsa exports and imports SAs; "
            "install it (Debian: libcharon-extra-plugins), run `gossipsa init` and restart charon"
        )
    return ""


def check_client(state: ClientState, means: CharonMeans) -> None:
    """Make sure that a charon could take a client.

    Args:
        state: with this gateway's own address in `local`.
        means: of that charon.

    Raises:
        CharonRefusedError: with an `Obstacle`, and what to do about it.
    """
    if reason := plugin_obstacle(means.plugins):
        raise CharonRefusedError(reason)
    for sa in state.ike_sas:
        _check_ike_sa(sa, means)
    for child in state.children:
        _check_child(child, state.ike_sa, means.connections)
    if state.uncarried:
        _refuse(Obstacle.OTHER, f"charon's ha plugin cannot import this client: {state.uncarried[0].what}")
    if not _has_key_exchanges(state, means.formats):
        _refuse(
            Obstacle.OLDER_RELEASE,
            "the client uses additional key exchanges (RFC 9370); upgrade the standby to strongSwan 6.0.1 "
            "or later",
        )
    if not is_surely_short(state, bytes_max=means.message_bytes_max):
        import_datagrams(state, means.formats, bytes_max=means.message_bytes_max)


def _has_key_exchanges(state: ClientState, formats: Sequence[WireFormat]) -> bool:
    """True if a charon knows the additional key exchanges that a client uses, or it uses none."""
    return all(Attribute.ALG_ADD_KES in each.numbers for each in formats) or not (
        any(sa.additional_key_exchanges for sa in state.ike_sas)
        or any(child.additional_key_exchanges for child in state.children)
    )


def _check_ike_sa(sa: IkeSa, means: CharonMeans) -> None:
    connection = means.connections.get(sa.connection)
    if connection is None:
        _refuse(
            Obstacle.NO_CONNECTION,
            f"charon has no connection named {sa.connection!r}; load it on the standby under the same name "
            "as on the owner",
        )
    elif connection.ike_version == "IKEv1" or sa.ike_version != 2:
        _refuse(Obstacle.OTHER, f"connection {sa.connection!r} uses IKEv1; only IKEv2 clients can fail over")
    # A gateway of 2b13500 does not tell of the first, but of the second.
    if not sa.is_sk_d_known or (sa.conditions & CONDITION_PPK and sa.old_sk_d is None):
        _refuse(
            Obstacle.PPK,
            "the IKE_SA uses a post-quantum preshared key (PPK), and charon does not export the derived "
            "keys; the client is protected once its IKE_SA and CHILD_SAs have been rekeyed",
        )
    try:
        cipher_suite(
            encryption=sa.encryption, encryption_key_bits=sa.encryption_key_bits, integrity=sa.integrity
        )
        prf_key_bytes(sa.prf)
    except UnsupportedTransformError as error:
        _refuse(
            Obstacle.OTHER,
            f"gossipsa does not support the algorithms of the IKE_SA: {error}; use AES or "
            "ChaCha20-Poly1305, with HMAC-SHA1 or HMAC-SHA2, in the IKE proposals",
        )
    lacking = _algorithms(sa) - means.algorithms
    if means.algorithms and lacking:
        _refuse(
            Obstacle.OTHER,
            f"charon has no plugin for {', '.join(sorted(lacking))}, which the IKE_SA uses; load the same "
            "plugins on all gateways",
        )


def _algorithms(sa: IkeSa) -> set[str]:
    """Charon's names of what an IKE_SA uses (its encryption_algorithm_names and the like)."""
    names = {EncryptionTransform(sa.encryption).name, f"PRF_{PrfTransform(sa.prf).name}"}
    if sa.integrity:
        names.add(f"HMAC_{IntegrityTransform(sa.integrity).name}")
    return names


def _check_child(child: ChildSa, sa: IkeSa, connections: Connections) -> None:
    configured = connections[sa.connection].children.get(child.name)
    where = f"child {child.name!r} of connection {sa.connection!r}"
    if configured is None:
        _refuse(
            Obstacle.NO_CHILD,
            f"connection {sa.connection!r} has no child named {child.name!r}; load it on the standby under "
            "the same name as on the owner",
        )
    if configured.has_label:
        _refuse(Obstacle.OTHER, f"{where} has a security label, which charon's ha plugin cannot import")
    if child.ipcomp:
        _refuse(
            Obstacle.OTHER, f"the CHILD_SA uses IPComp, which cannot fail over; set ipcomp = no in {where}"
        )
    if child.mode is not IpsecMode.TUNNEL and not configured.mode.startswith(child.mode.name):
        _refuse(
            Obstacle.OTHER,
            f"the CHILD_SA is in {child.mode.name.lower()} mode, but {where} is in "
            f"{configured.mode.lower()} mode on the standby; use the same mode on both gateways",
        )
    _check_selectors(child, sa, configured, where)


def _check_selectors(child: ChildSa, sa: IkeSa, configured: ListedChild, where: str) -> None:
    """At the next rekey charon narrows the selectors to its own, and refuses if nothing is left."""
    own = AddressRange(first=sa.local.address, last=sa.local.address)
    if child.mode is IpsecMode.TRANSPORT:
        if not _overlap(child.local_selectors, [own]):
            _refuse(
                Obstacle.TRANSPORT_MODE,
                "the CHILD_SA is in transport mode, so its policies contain the owner's address; use "
                f"tunnel mode in {where}, or connect the client to a service address",
            )
    elif configured.local and all(each is None for each in configured.local):
        if not _overlap(child.local_selectors, [own]):
            _refuse(
                Obstacle.OTHER,
                "the CHILD_SA's local traffic selector is the owner's address, because local_ts is not set "
                f"in {where}; set local_ts, or connect the client to a service address",
            )
    elif not _overlap(child.local_selectors, configured.local):
        _refuse(
            Obstacle.OTHER,
            f"local_ts of {where} matches none of the networks that the client uses; use the same local_ts "
            "on all gateways",
        )
    if not _overlap(child.remote_selectors, configured.remote):
        _refuse(
            Obstacle.OTHER,
            f"remote_ts of {where} matches none of the client's networks; use the same remote_ts on all "
            "gateways",
        )


def _overlap(selectors: Sequence[TrafficSelector], ranges: Sequence[AddressRange | None]) -> bool:
    """True also if one of them is not known, or depends on the client."""
    if not selectors or not ranges or None in ranges:
        return True
    return any(
        selector.start.version == each.first.version
        and int(selector.start) <= int(each.last)
        and int(each.first) <= int(selector.end)
        for each in ranges
        if each is not None
        for selector in selectors
    )


def _refuse(obstacle: Obstacle, particulars: str) -> NoReturn:
    raise CharonRefusedError(obstacle.because(particulars))
