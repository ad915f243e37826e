"""The nftables rules that steer packets. They use no marks, which a decrypted packet would inherit.

Offsets such as `@th,64,32` are in bits from the UDP or ICMP header. That one is the SPI of ESP, or the zeros
that precede an IKE header.
"""

import socket
from collections.abc import Collection, Iterator
from ipaddress import IPv4Address
from typing import NamedTuple

from gossipsa.backends.netlink import nftables as nft
from gossipsa.identifiers import IpAddress, IpNetwork

TABLE, GUARD = nft.Table(nft.IP, "gossipsa-steering"), nft.Table(nft.IP, "gossipsa-steering-guard")
NAT_PORT = 4500
SHARED = "shared"
"""The set of the ESP SPIs that are in use at several service addresses."""
COMPLETE = "complete"
"""The set of the service addresses whose SPIs are all listed. Only copies for them are limited."""
PASSED, PASSED_S = "passed", 1
"""The set of the SPIs of the probes that have reached the end of their path, and how long it keeps them."""
USED = "used"
"""The set of the public addresses for which a login has arrived."""
COPIES_A_SECOND_MAX = 1_000
"""For each of three kinds of packets, so that a flood of one kind does not displace the others."""
_ADDRESS_PROBE_BYTES = 11
"""The UDP length of the answers to other gateways' probes of a service address."""
_COPY_PROBE = 255
"""RFC 4303 reserves the SPIs up to this one, so no client has those of the probes."""


class Steering(NamedTuple):
    """A public address, and the service addresses behind it in ascending order."""

    public: IPv4Address
    addresses: tuple[IpAddress, ...]

    @property
    def probes(self) -> dict[int, IpAddress | None]:
        """By the SPI of each probe, the service address to which it is steered; None if it is copied."""
        return {**dict(enumerate(self.addresses, start=1)), _COPY_PROBE: None}

    @property
    def sentinels(self) -> dict[str, bytes]:
        """For each set of SPIs, a key that it always has."""
        keys = {SHARED: _COPY_PROBE.to_bytes(4)}
        for spi, address in enumerate(self.addresses, start=1):
            keys |= {set_of(address, key): key for key in (spi.to_bytes(4), spi.to_bytes(16))}
        return keys


def set_of(address: IpAddress, key: bytes) -> str:
    """Name the set for an inbound ESP SPI, or for both SPIs of an IKE_SA."""
    return f"{'esp' if len(key) == 4 else 'ike'}-{address}"


def rules_text(steering: Steering, neighbours: Collection[IpNetwork]) -> str:
    """Return the input for nft. It replaces the rules, and keeps the elements of the sets.

    Args:
        neighbours: they test the service addresses themselves, so replies to them keep their source.
    """
    lines = [
        f"set {COMPLETE} {{ type ipv4_addr; flags timeout; }}",
        f"set {USED} {{ type ipv4_addr; flags dynamic; size 256; }}",
        f"set {PASSED} {{ typeof @th,64,32; flags dynamic, timeout; timeout {PASSED_S}s; size 256; }}",
    ]
    for name, key in steering.sentinels.items():
        field = "@th,64,32" if len(key) == 4 else "@th,96,128"
        lines.append(f"set {name} {{ typeof {field}; elements = {{ {int.from_bytes(key)} }}; }}")
    for name, rules in (*_inbound(steering), *_copying(steering), *_ends(steering, neighbours)):
        lines += (f"chain {name} {{", *rules, "}")
    table = f"table ip {TABLE.name}"
    return "\n".join((f"add {table}", f"flush {table}", f"{table} {{", *lines, "}", ""))


def guard_messages(steering: Steering) -> bytes:
    """Create a table that outlasts `nft flush ruleset`, and drops what the rules should have translated.

    A client that got one such packet would send to the service address from then on.
    """
    rules = (
        [
            *(nft.load(nft.NETWORK, 12, 4), nft.equals(each.packed)),
            *(nft.meta(nft.META_L4PROTO), nft.equals(bytes((socket.IPPROTO_UDP,)))),
            *(nft.load(nft.TRANSPORT, 0, 2), nft.equals(NAT_PORT.to_bytes(2))),
            *(nft.load(nft.TRANSPORT, 4, 2), nft.differs(_ADDRESS_PROBE_BYTES.to_bytes(2))),
            nft.DROP,
        ]
        for each in steering.addresses
    )
    return GUARD.create(is_owned=True) + GUARD.chain("leaving", nft.POSTROUTING, rules, priority=310)


type _Chains = Iterator[tuple[str, list[str]]]


def _inbound(steering: Steering) -> _Chains:
    public, addresses = steering
    # A router may send the fragments of one packet to several gateways. One of them must get them all.
    yield (
        "fragments",
        [
            "type filter hook prerouting priority -450;",
            f"ip daddr {public} ip frag-off & 0x3fff != 0 {_by_source('gather', addresses)}",
        ],
    )
    for each in addresses:
        yield (
            f"gather-{each}",
            [
                f"ip daddr set {each} fib daddr type local ip daddr set {public} accept",
                f"ip daddr set {public} meta ipsec missing ip ttl > 1 dup to {each}",
                "drop",
            ],
        )
    # No packet gets here. The rule makes the kernel reassemble fragments, without connection tracking.
    yield "reassembly", ["meta l4proto udp tproxy to :1"]
    yield "arriving", ["type filter hook prerouting priority raw - 10;", f"ip daddr {public} goto steer"]
    yield (
        "steer",
        [
            "meta pkttype broadcast meta pkttype set host",
            "udp dport 4500 goto by-spi",
            "udp dport 500 goto by-source",
            # The error quotes no SPI that is listed. The checksum is corrected in its unused field.
            "icmp type destination-unreachable @th,32,16 0 goto everyone",
            "drop",
        ],
    )
    yield (
        "by-spi",
        [
            *(f"@th,64,32 @esp-{each} goto to-{each}" for each in addresses),
            *(f"@th,64,32 0 @th,96,128 @ike-{each} goto to-{each}" for each in addresses),
            # Requests of IKE_SA_INIT, IKE_AUTH and IKE_INTERMEDIATE.
            "@th,64,32 0 @th,240,8 { 34, 35, 43 } @th,248,8 & 0x20 == 0 goto by-source",
            "goto everyone",
        ],
    )
    yield "by-source", [f"add @{USED} {{ ip daddr }}", _by_source("to", addresses)]
    for each in addresses:
        # A gateway that only forwards a packet must not apply its NAT rules to it.
        yield f"to-{each}", [f"ip daddr set {each} fib daddr type != local notrack"]


def _copying(steering: Steering) -> _Chains:
    """A copy for this host would arrive by the loopback interface, so this host keeps the original."""
    public, addresses = steering

    def copies(*, but: IpAddress | None = None) -> list[str]:
        return [rule for each in addresses if each != but for rule in (f"jump for-{each}", "jump limited")]

    yield (
        "everyone",
        [
            "meta ipsec exists drop",
            *(f"ip daddr set {each} fib daddr type local goto keep-{each}" for each in addresses),
            *copies(),
            "drop",
        ],
    )
    for each in addresses:
        yield f"keep-{each}", [*copies(but=each), f"goto for-{each}"]
        # The kernel learns a path MTU only if the quoted source is its own address.
        correction = (int(public) - int(each)) % 0xFFFF
        yield (
            f"for-{each}",
            [
                f"ip daddr set {each}",
                f"meta l4proto icmp @th,160,32 set {int(each)} @th,32,16 set {correction}",
            ],
        )
    limit = f"limit rate {COPIES_A_SECOND_MAX}/second burst {COPIES_A_SECOND_MAX} packets goto copy"
    yield (
        "limited",
        [
            f"ip daddr != @{COMPLETE} goto copy",
            f"meta l4proto udp @th,64,32 @{SHARED} goto copy",
            f"meta l4proto icmp {limit}",
            # NAT keepalives show a new holder that its address has arrived.
            f"udp length 9 {limit}",
            f"udp length != 9 {limit}",
        ],
    )
    yield "copy", [f"ip ttl > 1 ip daddr {each} dup to {each}" for each in addresses]


def _ends(steering: Steering, neighbours: Collection[IpNetwork]) -> _Chains:
    public, addresses = steering
    all_of_them, probes = _listed(addresses), _listed(steering.probes)
    note = f"update @{PASSED} {{ @th,64,32 }}"
    yield (
        "receiving",
        [
            "type filter hook input priority -300;",
            f"udp dport 4500 @th,64,32 <= {_COPY_PROBE} ip daddr {all_of_them} goto received",
        ],
    )
    yield (
        "received",
        [
            f"@th,64,32 1-{len(addresses)} {note}",
            f"@th,64,32 {probes} drop",
            # charon would answer a copy at whichever of its addresses, and could move the IKE_SA there.
            *(f"ip daddr != {each} @th,96,128 @ike-{each} drop" for each in addresses),
        ],
    )
    others = f"ip daddr != {_listed(neighbours)}" if neighbours else ""
    yield (
        "leaving",
        [
            "type filter hook postrouting priority 300;",
            f"udp sport {{ 500, 4500 }} ip saddr {all_of_them} {others} ip saddr set {public} accept",
            f"udp dport 4500 @th,64,32 {probes} rt ip nexthop {all_of_them} {note} drop",
        ],
    )


def _by_source(chain: str, addresses: Collection[IpAddress]) -> str:
    verdicts = (f"{number} : goto {chain}-{each}" for number, each in enumerate(addresses))
    return f"jhash ip saddr mod {len(addresses)} seed 1 vmap {{ {', '.join(verdicts)} }}"


def _listed(items: Collection[object]) -> str:
    return f"{{ {', '.join(sorted(map(str, items)))} }}"
