"""Settings of the adapter; most must match a setting in strongswan.conf."""

from dataclasses import dataclass
from ipaddress import IPv4Address
from pathlib import Path

from gossipsa.backends.strongswan.segments import SEGMENTS_MAX
from gossipsa.config_files.setting_checks import SettingError, check_range
from gossipsa.identifiers import Endpoint, IpNetwork

HA_PORT = 4510
"""Hard-coded in charon."""
HA_LOCAL = Endpoint(address=IPv4Address("127.0.0.1"), port=HA_PORT)
HA_REMOTE = Endpoint(address=IPv4Address("127.0.0.2"), port=HA_PORT)
IKE_SA_TABLE_SIZE = 4_096
"""The recommended value of charon.ikesa_table_size."""
POOL_FALLBACK_S = 20
"""How long after its start charon opens the pools of the ha plugin by itself."""
POLICY_HASH_BITS = "charon.plugins.kernel-netlink.spdh_thresh.ipv{}.lbits"
"""0 is advised for thousands of clients. On Linux 6.1 it changes which of two overlapping policies of equal
priority applies."""
PROCESS_ROUTE = "charon.process_route"
ROUTING_MARK, UNUSED_MARK = "charon.plugins.kernel-netlink.fwmark", "!0x67737061"
"""If its routing rule excludes a mark, charon can look up one route where it would otherwise read all."""
HASHED_FROM_CLIENTS = 1_000


@dataclass(frozen=True, slots=True, kw_only=True)
class CharonSettings:
    """How to reach charon.

    Raises:
        ConfigurationError: a value out of its bounds, or addresses of two families.
    """

    vici_path: Path = Path("/run/charon.vici")
    """charon's VICI socket (`charon.plugins.vici.socket`)."""
    ha_local: Endpoint = HA_LOCAL
    """gossipsa's end of the link to charon's `ha` plugin (`charon.plugins.ha.remote`). Keys cross this link
    unencrypted. gossipsa-ha-guard.service keeps local users away from it, but only on port 4510 in
    127.0.0.0/8."""
    ha_remote: Endpoint = HA_REMOTE
    """charon's end of the same link (`charon.plugins.ha.local`)."""
    segment_count: int = 1
    """Must equal `charon.plugins.ha.segment_count`; 1 to 16. The default is charon's, but
    `setup` and `init` set both to 16. With 1, every takeover makes charon ignore all its clients for some
    milliseconds, and also activates imported clients that have not confirmed the redirect yet."""
    receive_buffer_bytes: int = 8 << 20
    """The receive buffer of the socket for HA messages; 64 KiB to 1 GiB. Each client that connects uses about
    5 KiB of it until gossipsa has read the messages."""
    ha_message_bytes_max: int = 2048
    """Must equal `charon.plugins.ha.buflen`; 512 to 65507. charon discards longer HA messages, so a client
    whose state does not fit is unprotected."""
    address_pools: tuple[IpNetwork, ...] = ()
    """The networks in `charon.plugins.ha.pools`. gossipsa keeps these pools from leasing the virtual IP of a
    client that has moved to another gateway."""
    reserve_leases: bool = False
    """Keep the pools of swanctl.conf and ipsec.conf from leasing a virtual IP that another gateway uses or
    may lease, so that gateways can have the same pools. `gossipsa setup` turns this on. It needs `nft`.
    After turning it off, restart strongSwan to release the reserved addresses."""
    command_timeout_ns: int = 10 * 10**9
    """How long to wait for the next part of a VICI response, and for charon to read an HA message; 100 ms to
    10 min."""
    connections_wait_ns: int = 5 * 10**9
    """How long gossipsa waits for a freshly started charon to load its connections before it imports clients;
    0 to 10 min."""
    adoption_wait_ns: int = 10 * 10**9
    """After gossipsa starts, how long it leaves charon's HA messages unread while it learns from the mesh
    which clients are its own; 0 to 10 min."""
    listing_sas_max: int = 32
    """While charon has at most this many IKE_SAs, gossipsa verifies each import and activation by listing
    them all; 0 to 1000000. With more, listing is too slow, and gossipsa only checks that charon has read the
    messages."""

    def __post_init__(self) -> None:
        check_range("segment_count", self.segment_count, 1, SEGMENTS_MAX)
        check_range("receive_buffer_bytes", self.receive_buffer_bytes, 64 << 10, 1 << 30)
        check_range("ha_message_bytes_max", self.ha_message_bytes_max, 512, 65_507)
        check_range("command_timeout_ns", self.command_timeout_ns, 100 * 10**6, 600 * 10**9)
        check_range("connections_wait_ns", self.connections_wait_ns, 0, 600 * 10**9)
        check_range("adoption_wait_ns", self.adoption_wait_ns, 0, 600 * 10**9)
        check_range("listing_sas_max", self.listing_sas_max, 0, 1_000_000)
        if self.ha_local.address.version != self.ha_remote.address.version:
            raise SettingError(
                "ha_local",
                f"is {self.ha_local}, but must have the same address family as ha_remote ({self.ha_remote})",
            )
