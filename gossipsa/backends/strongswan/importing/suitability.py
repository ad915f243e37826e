"""Checks whether charon, as it is configured, could serve a client. No IO.

charon itself accepts nearly any import, and only logs what it could not install.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import NoReturn

from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.ha.ha_attributes import CONDITION_PPK, Attribute, WireFormat
from gossipsa.backends.strongswan.importing.import_datagrams import import_datagrams, is_surely_short
from gossipsa.backends.strongswan.vici.sa_listing import AddressRange, Connections, ListedChild
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.ikev2.prf import prf_key_bytes
from gossipsa.ikev2.registry import PrfTransform
from gossipsa.ipsec.cipher_suite import UnsupportedTransformError, cipher_suite
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSa, IpsecMode
from gossipsa.ipsec.traffic_selector import TrafficSelector
from gossipsa.ipsec.transforms import EncryptionTransform, IntegrityTransform


@dataclass(frozen=True, slots=True, kw_only=True)
class CharonCapabilities:
    """The capabilities of a charon, which decide which clients it can serve."""

    connections: Connections
    algorithms: frozenset[str] = frozenset()
    """The algorithms of charon's plugins, as VICI names them; empty if unknown."""
    formats: tuple[WireFormat, ...]
    """The HA formats that charon may use."""
    message_bytes_max: int
    """The size of the longest HA message that charon accepts."""
    plugins: frozenset[str] = frozenset()
    """Names of its loaded plugins; empty if unknown."""


def plugin_obstacle(plugins: Collection[str]) -> str:
    """Return why a charon with these plugins cannot take part in failover; "" if it can, or if unknown."""
    if "kernel-libipsec" in plugins:
        return IneligibleReason.LIBIPSEC.because(
            "charon processes ESP in user space, and gossipsa needs the SAs in the kernel; "
            "set charon.plugins.kernel-libipsec.load = no and restart charon"
        )
    if plugins and "ha" not in plugins:
        return IneligibleReason.NO_HA_PLUGIN.because(
            "charon runs without its ha plugin, through which gossipsa exports and imports SAs; "
            "install it (Debian: libcharon-extra-plugins), and restart charon. `gossipsa doctor` checks it"
        )
    return ""


def check_client(state: ClientState, capabilities: CharonCapabilities) -> None:
    """Check that a charon could serve a client. `state` must have this gateway's address in `local`.

    Raises:
        CharonRefusedError: it could not. The text names the `IneligibleReason` and the remedy.
    """
    if reason := plugin_obstacle(capabilities.plugins):
        raise CharonRefusedError(reason)
    for sa in state.ike_sas:
        _check_ike_sa(sa, capabilities)
    if state.uncarried:
        _refuse(
            IneligibleReason.OTHER, f"charon's ha plugin cannot import this client: {state.uncarried[0].what}"
        )
    for child in state.children:
        _check_child(child, state.ike_sa, capabilities.connections)
    # A peer with one CHILD_SA for each network keeps those that the standby offers.
    mismatches = [_mismatch(child, state.ike_sa, capabilities.connections) for child in state.children]
    if mismatches and all(mismatches):
        _refuse(IneligibleReason.OTHER, mismatches[0])
    if not _has_key_exchanges(state, capabilities.formats):
        _refuse(
            IneligibleReason.OLDER_RELEASE,
            "the client uses additional key exchanges (RFC 9370); upgrade the standby to strongSwan 6.0.1 "
            "or later",
        )
    if not is_surely_short(state, bytes_max=capabilities.message_bytes_max):
        import_datagrams(state, capabilities.formats, bytes_max=capabilities.message_bytes_max)


def _has_key_exchanges(state: ClientState, formats: Sequence[WireFormat]) -> bool:
    """True if charon supports additional key exchanges, or the client uses none."""
    return all(Attribute.ALG_ADD_KES in each.numbers for each in formats) or not (
        any(sa.additional_key_exchanges for sa in state.ike_sas)
        or any(child.additional_key_exchanges for child in state.children)
    )


def _check_ike_sa(sa: IkeSa, capabilities: CharonCapabilities) -> None:
    connection = capabilities.connections.get(sa.connection)
    if connection is None:
        _refuse(
            IneligibleReason.NO_CONNECTION,
            f"charon has no connection named {sa.connection!r}; load it on the standby under the same name "
            "as on the owner",
        )
    elif connection.ike_version == "IKEv1" or sa.ike_version != 2:
        _refuse(
            IneligibleReason.OTHER,
            f"connection {sa.connection!r} uses IKEv1; only IKEv2 clients can fail over",
        )
    # Release 2b13500 does not send `is_sk_d_known`, so check the PPK condition too.
    if not sa.is_sk_d_known or (sa.conditions & CONDITION_PPK and sa.old_sk_d is None):
        _refuse(
            IneligibleReason.PPK,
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
            IneligibleReason.OTHER,
            f"gossipsa does not support the algorithms of the IKE_SA: {error}; use AES or "
            "ChaCha20-Poly1305, with SHA-1, SHA-2, XCBC or CMAC, in the IKE proposals",
        )
    lacking = _algorithms(sa) - capabilities.algorithms
    if capabilities.algorithms and lacking:
        _refuse(
            IneligibleReason.OTHER,
            f"charon has no plugin for {', '.join(sorted(lacking))}, which the IKE_SA uses; load the same "
            "plugins on all gateways",
        )


def _algorithms(sa: IkeSa) -> set[str]:
    """Return charon's names for an IKE_SA's algorithms (encryption_algorithm_names etc. in its source)."""
    names = {EncryptionTransform(sa.encryption).name, f"PRF_{PrfTransform(sa.prf).name}"}
    if sa.integrity:
        names.add(integrity_name(IntegrityTransform(sa.integrity)))
    return names


def integrity_name(transform: IntegrityTransform) -> str:
    """Return charon's name for an integrity transform."""
    return transform.name if transform.name.startswith("AES") else f"HMAC_{transform.name}"


def _check_child(child: ChildSa, sa: IkeSa, connections: Connections) -> None:
    configured = connections[sa.connection].children.get(child.name)
    where = f"child {child.name!r} of connection {sa.connection!r}"
    if configured is None:
        _refuse(
            IneligibleReason.NO_CHILD,
            f"connection {sa.connection!r} has no child named {child.name!r}; load it on the standby under "
            "the same name as on the owner",
        )
    if configured.has_label:
        _refuse(
            IneligibleReason.OTHER, f"{where} has a security label, which charon's ha plugin cannot import"
        )
    if child.ipcomp:
        _refuse(
            IneligibleReason.OTHER,
            f"the CHILD_SA uses IPComp, which cannot fail over; set ipcomp = no in {where}",
        )
    if child.mode is not IpsecMode.TUNNEL and not configured.mode.startswith(child.mode.name):
        _refuse(
            IneligibleReason.OTHER,
            f"the CHILD_SA is in {child.mode.name.lower()} mode, but {where} is in "
            f"{configured.mode.lower()} mode on the standby; use the same mode on both gateways",
        )
    _check_selectors(child, sa, configured, where)


def _check_selectors(child: ChildSa, sa: IkeSa, configured: ListedChild, where: str) -> None:
    """Check that a traffic selector that is the owner's address is also the standby's."""
    own = AddressRange(first=sa.local.address, last=sa.local.address)
    if child.mode is IpsecMode.TRANSPORT:
        if not _overlap(child.local_selectors, [own]):
            _refuse(
                IneligibleReason.TRANSPORT_MODE,
                "the CHILD_SA is in transport mode, so its policies contain the owner's address; use "
                f"tunnel mode in {where}, or connect the client to a service address",
            )
    elif set(configured.local) == {None} and not _overlap(child.local_selectors, [own]):
        _refuse(
            IneligibleReason.OTHER,
            "the CHILD_SA's local traffic selector is the owner's address, because local_ts is not set "
            f"in {where}; set local_ts, or connect the client to a service address",
        )


def _mismatch(child: ChildSa, sa: IkeSa, connections: Connections) -> str:
    """Say why a rekey would fail: it narrows the selectors to the configured ones, and needs a remainder."""
    configured = connections[sa.connection].children[child.name]
    where = f"child {child.name!r} of connection {sa.connection!r}"
    if child.mode is not IpsecMode.TRANSPORT and not _overlap(child.local_selectors, configured.local):
        return (
            f"local_ts of {where} matches none of the networks that the client uses; use the same local_ts "
            "on all gateways"
        )
    if not _overlap(child.remote_selectors, configured.remote):
        return (
            f"remote_ts of {where} matches none of the client's networks; use the same remote_ts on all "
            "gateways"
        )
    return ""


def _overlap(selectors: Sequence[TrafficSelector], ranges: Sequence[AddressRange | None]) -> bool:
    """True if a selector overlaps a range, or if either list is empty or a range is dynamic."""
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


def _refuse(obstacle: IneligibleReason, particulars: str) -> NoReturn:
    raise CharonRefusedError(obstacle.because(particulars))
