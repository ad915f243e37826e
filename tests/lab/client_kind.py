"""What the clients of a scenario have in common, beside being strongSwan's."""

import dataclasses
import enum

from tests.lab import topology


class Authentication(enum.Enum):
    """How clients prove who they are. Gateways have a certificate unless it is by shared keys."""

    SHARED_KEY = "psk"
    CERTIFICATE = "pubkey"
    EAP_MSCHAPV2 = "eap-mschapv2"


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class ClientKind:
    """How clients connect.

    Attributes:
        outside: IP version between client and gateway, 4 or 6.
        inside: IP versions of the virtual addresses that a client gets, one of each.
        authentication: how clients prove who they are.
        service: how the addresses to which they connect move to other gateways, as `[addresses] by` has it;
            None if they connect to the gateways' own ones.
        is_masqueraded: the clients are behind a NAT that lets nothing in from a stranger; with IPv6 outside
            behind a router that lets nothing in either.
        has_port_each: the NAT gives a client another port towards every gateway.
        is_half_masqueraded: every second client is behind such a NAT, and speaks from an address of its own.
            None has MOBIKE, by which gateways would hear of the other address.
        has_ipv4: gateways have IPv4 outside, also where clients do not need it.
        has_mobike: all of them follow their gateway to another address; else every second one does not.
        installs_routes: the gateways' charons make routes to clients, as they do by default.
        has_large_pools: the gateways' charons have the routing settings that `setup` writes for large pools.
        has_ike_rekeys: the gateways' connection has a `rekey_time`.
    """

    outside: int = 4
    inside: tuple[int, ...] = (4,)
    authentication: Authentication = Authentication.SHARED_KEY
    service: str | None = None
    is_masqueraded: bool = False
    has_port_each: bool = False
    is_half_masqueraded: bool = False
    has_ipv4: bool = True
    has_mobike: bool = True
    installs_routes: bool = True
    has_large_pools: bool = False
    has_ike_rekeys: bool = True

    @property
    def has_ipv6(self) -> bool:
        return 6 in (self.outside, *self.inside)

    @property
    def versions(self) -> tuple[int, ...]:
        """IP versions that gateways have outside."""
        return tuple(version for version, there in ((4, self.has_ipv4), (6, self.has_ipv6)) if there)

    def has_nat(self, client: str) -> bool:
        """True if a client is behind one."""
        return self.is_masqueraded or (self.is_half_masqueraded and int(client[-1]) % 2 == 1)

    def follows(self, client: str) -> bool:
        """True if a client has MOBIKE."""
        return self.has_mobike or (not self.is_half_masqueraded and int(client[-1]) % 2 == 0)

    def gateway_address(self, gateway: topology.Gateway) -> str:
        """To which its clients connect."""
        return gateway.outside(self.outside) if self.service is None else gateway.service(self.outside)

    @property
    def inner_networks(self) -> str:
        """What clients reach, as charon reads it."""
        networks = {4: topology.INNER_NETWORK, 6: topology.INNER_NETWORK_6}
        return ",".join(networks[version] for version in self.inside)


PLAIN = ClientKind()
"""IPv4 outside and inside, with shared keys."""
