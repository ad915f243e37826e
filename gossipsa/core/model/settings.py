"""The settings of the core, as frozen values. `daemon.config` reads them from the configuration file.

The first paragraph of each field's docstring is its description in docs/reference/settings.md.
"""

import msgspec

from gossipsa.config_files.setting_checks import SettingError, broken_rule, check_length, check_range
from gossipsa.core.model.ike_addresses import IkeAddresses
from gossipsa.core.swim.settings import SwimSettings
from gossipsa.identifiers import Endpoint, IpAddress, IpNetwork

_MS = 1_000_000


SEEDS_MAX = 1_024


class ReplicationSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of `[replication]`: how many copies of each client's state are kept, and where.

    Raises:
        ConfigurationError: a value out of its bounds.
    """

    replicas: int = 2
    """How many other gateways hold a copy of each client's state; 0 to 4. More copies survive more
    simultaneous failures, and cost memory and traffic. With 0, only clients that run the client agent can
    fail over, using their tickets."""
    resend_interval_ns: int = 500 * _MS
    """How long the owner waits for a replica's acknowledgement before it sends a record again; 50 ms to 60 s.
    The wait grows to eight times this value for a slow replica."""
    unacknowledged_records_max: int = 1024
    """How many records may be in flight to one replica; 1 to 65536. Further records are queued."""
    audit_interval_ns: int = 60_000 * _MS
    """How often the owner compares its records with the copies at every replica, and repairs differences; 1 s
    to 24 h. A shorter interval finds lost copies sooner and costs CPU time."""
    candidates: int = 6
    """From how many of the nearest gateways in other zones the replicas are chosen; 1 to 64, and at least
    `replicas`. A failed gateway's clients are spread over this many standbys. A higher value spreads the load
    further, and includes more distant gateways."""
    distance_scale_ns: int = 50 * _MS
    """How strongly near gateways are preferred as replicas; 1 ms to 10 s. A candidate whose round-trip time
    is longer by this much gets 2.7 times fewer copies. A high value spreads copies evenly, and a low value
    keeps them close."""
    hysteresis_percent: int = 25
    """Keeps jitter from moving copies; 0 to 100. Round-trip times are rounded to powers of two, and a gateway
    changes its class only when its round-trip time leaves the class by this percentage."""
    load_percent_max: int = 125
    """A gateway that holds more than this percentage of its fair share of all copies, weighted by `[gateway]
    capacity`, is given no more; 100 to 10000."""

    def __post_init__(self) -> None:
        check_range("replicas", self.replicas, 0, 4)
        check_range("resend_interval_ns", self.resend_interval_ns, 50 * _MS, 60_000 * _MS)
        check_range("unacknowledged_records_max", self.unacknowledged_records_max, 1, 65_536)
        check_range("audit_interval_ns", self.audit_interval_ns, 1_000 * _MS, 24 * 3_600_000 * _MS)
        check_range("candidates", self.candidates, 1, 64)
        check_range("distance_scale_ns", self.distance_scale_ns, _MS, 10_000 * _MS)
        check_range("hysteresis_percent", self.hysteresis_percent, 0, 100)
        check_range("load_percent_max", self.load_percent_max, 100, 10_000)
        if self.candidates < self.replicas:
            raise broken_rule(self, "candidates must be at least replicas")


class TakeoverSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings of `[takeover]`: the timing of failover, planned moves and failback.

    Raises:
        ConfigurationError: a value out of its bounds.
    """

    _cookie_confirms_redirect = False
    """Not a setting: see `_cookie_only`."""

    ike_probe_interval_ns: int = 60 * _MS
    """The time between liveness probes to the IKE daemon of a suspected gateway; 50 ms to 10 s. Keep it well
    below `ike_probe_wait_ns`, so that several probes in a row must be lost before the IKE daemon counts as
    dead."""
    ike_probe_wait_ns: int = 150 * _MS
    """How long a standby waits for an answer to its liveness probes, in addition to two round trips; 10 ms to
    10 s."""
    ike_veto_ns: int = 1_500 * _MS
    """How long one answered liveness probe prevents a takeover of that gateway's clients; 100 ms to 60 s, and
    more than twice `ike_probe_interval_ns`."""
    claim_wait_ns: int = 150 * _MS
    """Before it takes a client over, a standby claims the client from the other replicas. This is how long it
    waits for their answers, in addition to two round trips; 10 ms to 10 s."""
    claim_retry_ns: int = 100 * _MS
    """How long a standby waits before it repeats a claim that another replica rejected because it still
    reaches the owner; 10 ms to 10 s."""
    redirect_retransmit_ns: tuple[int, ...] = tuple(
        ms * _MS for ms in (250, 350, 500, 750, 1_000, 1_500, 2_000, 3_000, 5_000)
    )
    """How long to wait for the client's answer after each transmission of a redirect. The list has 2 to 32
    entries, one per transmission, each 10 ms to 60 s."""
    redirect_sendings_a_message_id: int = 4
    """How many times a redirect is sent with the most likely IKE message ID before other message IDs are
    tried too; 1 to 16."""
    hold_retry_ns: int = 30_000 * _MS
    """How long a standby waits after its last request to a silent client before it tries again; 1 s to 1
    h."""
    hold_ns: int = 3_600_000 * _MS
    """How long a standby keeps the state of a client that does not answer, or whose gateway has left the
    mesh; 1 s to 24 h."""
    installs_at_once_max: int = 64
    """How many clients a standby installs or redirects at the same time; 1 to 4096. A client that stays
    silent while later ones answer is retried without counting towards this limit."""
    moves_at_once_max: int = 128
    """How many planned moves run at the same time during a drain or failback; 1 to 1024. Lower it to slow
    them down. A drain for a failed check of `[track]` uses `installs_at_once_max` if that is higher."""
    ike_daemon_absence_ns: int = 3_000 * _MS
    """If charon dies or hangs and is not back after this time, the gateway moves its clients and service
    addresses to standbys, and takes none over until charon returns; 500 ms to 1 h, or 0 for never. Keep it
    above the time that a restart of charon takes. While charon is down, IKE messages go unanswered, and
    clients that send ESP in UDP have no traffic."""
    return_after_ns: int = 0
    """Enables failback: once a gateway has been healthy for this long, the clients that had connected to it
    are moved back; 1 s to 7 days, or 0 for never. Failback is off by default, because it moves each client a
    second time, to a gateway that may fail again."""
    return_interval_ns: int = 0
    """The time between two clients during failback; 10 ms to 60 s, or 0 to move them as fast as a drain."""
    rekey_after_takeover: bool = True
    """When the new owner rekeys each CHILD_SA. Writing `true` differs from leaving the key out. Without the
    key, the new owner rekeys after a failover or a redirect, but not after a planned move of a service
    address. With `true`, it rekeys after those planned moves too. With `false`, it does not rekey: until a
    client's next rekey, the last packets before a failure can then be replayed, and a client whose last rekey
    was not replicated has no traffic."""
    rekey_delay_ns: int = 5_000 * _MS
    """The time from a takeover to the first rekey; 0 to 1 h."""
    rekey_interval_ns: int = 50 * _MS
    """The time between the rekeys of two clients, which limits the load on charon; 1 ms to 60 s. If the key
    is not in the file, many clients are rekeyed faster, as far as charon and the replicas keep up."""
    rekey_after_planned_move: bool = False
    """True if the configuration file sets `rekey_after_takeover` explicitly. It has no key of its own."""
    has_rekey_interval: bool = False
    """True if the configuration file sets `rekey_interval_ms` explicitly. It has no key of its own."""

    def __post_init__(self) -> None:
        check_range("ike_probe_interval_ns", self.ike_probe_interval_ns, 50 * _MS, 10_000 * _MS)
        check_range("ike_probe_wait_ns", self.ike_probe_wait_ns, 10 * _MS, 10_000 * _MS)
        check_range("ike_veto_ns", self.ike_veto_ns, 100 * _MS, 60_000 * _MS)
        check_range("claim_wait_ns", self.claim_wait_ns, 10 * _MS, 10_000 * _MS)
        check_range("claim_retry_ns", self.claim_retry_ns, 10 * _MS, 10_000 * _MS)
        check_length("redirect_retransmit_ns", len(self.redirect_retransmit_ns), 2, 32)
        for wait_ns in self.redirect_retransmit_ns:
            check_range("redirect_retransmit_ns", wait_ns, 10 * _MS, 60_000 * _MS)
        check_range("redirect_sendings_a_message_id", self.redirect_sendings_a_message_id, 1, 16)
        check_range("hold_retry_ns", self.hold_retry_ns, 1_000 * _MS, 3_600_000 * _MS)
        check_range("hold_ns", self.hold_ns, 1_000 * _MS, 24 * 3_600_000 * _MS)
        check_range("installs_at_once_max", self.installs_at_once_max, 1, 4096)
        check_range("moves_at_once_max", self.moves_at_once_max, 1, 1024)
        check_range(
            "ike_daemon_absence_ns", self.ike_daemon_absence_ns, 500 * _MS, 3_600_000 * _MS, or_zero=True
        )
        check_range(
            "return_after_ns", self.return_after_ns, 1_000 * _MS, 7 * 24 * 3_600_000 * _MS, or_zero=True
        )
        check_range("return_interval_ns", self.return_interval_ns, 10 * _MS, 60_000 * _MS, or_zero=True)
        check_range("rekey_delay_ns", self.rekey_delay_ns, 0, 3_600_000 * _MS)
        check_range("rekey_interval_ns", self.rekey_interval_ns, _MS, 60_000 * _MS)
        if self.ike_veto_ns <= 2 * self.ike_probe_interval_ns:
            raise broken_rule(self, "ike_veto_ns must be more than twice ike_probe_interval_ns")


class AddressSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Service addresses: floating IPs that fail over together with their clients. There are none by default.

    Raises:
        ConfigurationError: too many entries, or an address that clients cannot connect to.
    """

    own: tuple[IpAddress, ...] = ()
    """The service addresses that this gateway holds while it is healthy; at most 64. They must differ from
    the gateway's IKE and mesh addresses. Do not configure them on an interface yourself: gossipsa adds and
    removes them."""
    takes: tuple[IpNetwork, ...] = ()
    """The networks whose service addresses this gateway may take over from other gateways; at most 64. charon
    here needs the connections and certificates that clients of those addresses expect."""
    groups: tuple[tuple[IpAddress, ...], ...] = ()
    """Addresses that move together. The first of each group is in `own` or `takes`, and stands for all."""
    taking_ns: int = 0
    """How long one attempt to add an address may take, if that needs a provider's API."""
    move_when_unreachable: bool = True
    """Pass a service address to a standby if other gateways' probes no longer reach it here, and its clients'
    packets have stopped. If false, that is only reported. A failed gateway's addresses move in any case."""

    def __post_init__(self) -> None:
        check_length("own", len(self.own), 0, 64)
        check_length("takes", len(self.takes), 0, 64)
        for address in self.own:
            if not self._is_reachable(address):
                raise SettingError(
                    "own", f"clients cannot connect to {address}; use a routable unicast address"
                )
            if (first := self.members(address)[0]) != address:
                raise SettingError("own", f"{address} is in the group of {first}; list only {first}")
            if self.own.count(address) > 1:
                raise SettingError("own", f"lists {address} twice; remove one")

    def _is_reachable(self, address: IpAddress) -> bool:
        return not (address.is_unspecified or address.is_multicast or address.is_loopback)

    @property
    def has_any(self) -> bool:
        """True if this gateway can hold any service address."""
        return bool(self.own or self.takes)

    @property
    def named(self) -> tuple[IpAddress, ...]:
        """The first address of each group, and the single addresses in `own` and `takes`."""
        single = (network[0] for network in self.takes if network.num_addresses == 1)
        found = (*self.own, *single, *(group[0] for group in self.groups))
        return tuple(dict.fromkeys(self.members(each)[0] for each in found))

    def can_hold(self, address: IpAddress) -> bool:
        """Return True if this gateway is the address's home gateway or one of its standbys."""
        first = self.members(address)[0]
        return first in self.own or any(first in network for network in self.takes)

    def is_elected(self, address: IpAddress) -> bool:
        """True for an address that this gateway can hold, unless it only follows the first of its group."""
        return self.can_hold(address) and self.members(address)[0] == address

    def members(self, address: IpAddress) -> tuple[IpAddress, ...]:
        """All addresses of an address's group, in their configured order."""
        for group in self.groups:
            if address in group:
                return group
        return (address,)


class GatewaySettings(msgspec.Struct, frozen=True, kw_only=True):
    """All settings of one gateway's core. The gateway's name, site and zone come from its mesh identity.

    Raises:
        ConfigurationError: a value out of its bounds.
    """

    capacity: int = 100
    """This gateway's weight when other gateways choose replicas; 0 to 1000000. With 0 it holds no copies, and
    so is no standby for them. Twice the capacity attracts up to twice the copies, but less in a small mesh,
    because a gateway holds at most one copy of each client."""
    ike_addresses: tuple[IpAddress, ...]
    """The local addresses on which the IKE daemon serves clients, at most one of each family. This gateway
    cannot take over clients of a family that is missing here. By default gossipsa uses the local mesh
    address, plus the address of the other family on the same interface if there is exactly one, and follows
    changes. `gossipsa check` shows the result.

    Behind a 1:1 NAT this field has the public addresses, and `translated_ike_addresses` the local ones."""
    translated_ike_addresses: tuple[IpAddress, ...] = ()
    """The local address of each family in `ike_addresses` that is behind a 1:1 NAT."""
    ike_port: int = 4500
    """The IKE daemon's UDP port for NAT traversal (`charon.port_nat_t`). Redirects are sent from this
    port."""
    mesh_endpoint: Endpoint
    """The address and port at which other gateways reach this gateway's mesh port. Set it if the gateway is
    behind a static NAT, or if `listen` is a wildcard address."""
    seeds: tuple[Endpoint, ...] = ()
    """Gateways to contact in order to join the mesh: at most 1024 IP addresses or DNS names, each with an
    optional port (default 7946). Every A and AAAA record of a name is used if `listen` can reach its family.
    Names are resolved again every minute, and every 5 s while a lookup fails or no other gateway is alive.
    One reachable seed is enough, and the list may include this gateway. After a restart, gossipsa also
    contacts the gateways that it knew before.

    This field has only the addresses. The daemon resolves `Configuration.seed_names`."""
    swim: SwimSettings
    """The set of defaults for all other `[swim]` settings. `"lan"` is for sites with a round-trip time of up
    to 100 ms. `"wan"` is for sites on different continents, or links and hosts that stall for some hundred
    milliseconds. `"local"` is for one rack of lightly loaded hosts. Use the same profile on all gateways: a
    mixed mesh works, but is as slow as its slowest profile.

    The field holds the profile's values, with those that the file sets replaced."""
    replication: ReplicationSettings = ReplicationSettings()
    takeover: TakeoverSettings = TakeoverSettings()
    addresses: AddressSettings = AddressSettings()
    can_freeze_ike: bool = True
    """False for a driver that cannot carry out `FreezeIke`. A switchover then does not hold back rekeys."""
    shares_lanes: bool = True
    """Not in the configuration file. The simulator turns it off to make lanes scarce."""

    def __post_init__(self) -> None:
        check_range("capacity", self.capacity, 0, 1_000_000)
        check_range("ike_port", self.ike_port, 1, 65_535)
        check_length("seeds", len(self.seeds), 0, SEEDS_MAX)
        versions = [address.version for address in self.ike_addresses]
        if not versions or len(set(versions)) != len(versions):
            raise SettingError("ike_addresses", "needs one address of each family that clients use")
        translated = [address.version for address in self.translated_ike_addresses]
        if len(set(translated) & set(versions)) != len(translated):
            raise SettingError("translated_ike_addresses", "needs a public address for each local address")
        for address in (*self.ike_addresses, *self.translated_ike_addresses, self.mesh_endpoint.address):
            if address in self.addresses.own:
                raise SettingError(
                    "own",
                    f"{address} is also this gateway's IKE or mesh address; use a separate service address, "
                    "because standbys probe the fixed address before they take over the service address",
                )

    @property
    def local_ike_addresses(self) -> tuple[IpAddress, ...]:
        """The host's addresses on which the IKE daemon serves clients, in the order of `ike_addresses`."""
        return IkeAddresses(self.ike_addresses, self.translated_ike_addresses).local
