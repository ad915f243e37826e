"""Parses the local strongSwan's connections from its VICI listings."""

from collections.abc import Collection, Iterator

import msgspec

from gossipsa.backends.strongswan.vici.sa_listing import ESTABLISHED, ike_sas_in
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, subsections, text
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive
from gossipsa.identifiers import Endpoint


class Connection(msgspec.Struct, frozen=True, kw_only=True):
    """An established IKE_SA with an installed CHILD_SA, in which this host is the client."""

    name: str
    """The connection's name in strongSwan's configuration."""
    local: Endpoint
    gateway: Endpoint
    keepalive: PinholeKeepalive
    inner: tuple[str, ...] = ()
    """This host's virtual IPs."""


def outgoing_in(message: ViciMessage) -> Iterator[str]:
    """Yield the names in a list-conn event that have a specific remote host, and so can be initiated here."""
    for name, section in subsections(message).items():
        remotes = section.get("remote_addrs")
        if isinstance(remotes, list) and any(_is_one_host(str(each)) for each in remotes):
            yield name


def _is_one_host(remote: str) -> bool:
    return not remote.startswith("%") and "/" not in remote and remote not in ("0.0.0.0", "::")


def connections_in(message: ViciMessage, *, outgoing: Collection[str] = ()) -> Iterator[Connection]:
    """Yield the client connections in a list-sa event. IKEv1 is skipped, because it cannot fail over.

    The side that last rekeyed an IKE_SA is its initiator, and strongSwan does not report the original one. A
    virtual IP or an outgoing configuration therefore also marks this host as the client.

    Args:
        outgoing: the names from `outgoing_in`.
    """
    for name, section in subsections(message).items():
        for ike_sa in ike_sas_in({name: section}):
            esp_spi = _esp_spi(section)
            inner = section.get("local-vips", ())
            if (
                (ike_sa.we_initiated or inner or name in outgoing)
                and ike_sa.ike_version == "2"
                and ike_sa.state == ESTABLISHED
                and ike_sa.local is not None
                and ike_sa.remote is not None
                and esp_spi is not None
            ):
                yield Connection(
                    name=name,
                    local=ike_sa.local,
                    gateway=ike_sa.remote,
                    keepalive=PinholeKeepalive(ike_sa.spis, esp_spi),
                    inner=tuple(map(str, inner)) if isinstance(inner, list) else (),
                )


def _esp_spi(section: ViciMessage) -> int | None:
    """Return the outbound ESP SPI of an IKE_SA's newest installed CHILD_SA."""
    children = section.get("child-sas")
    found = None
    for child in subsections(children).values() if isinstance(children, dict) else ():
        if text(child, "state") == "INSTALLED":
            try:
                found = int(text(child, "spi-out"), 16)
            except ValueError:
                continue
    return found
