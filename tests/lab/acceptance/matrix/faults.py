"""The rows of the matrix. To add a fault, add a row here, and name it in docs/internals/chaos.md."""

import dataclasses
from collections.abc import Sequence

from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix import between_sites, damage, logins, switches
from tests.lab.acceptance.matrix import injections as inject
from tests.lab.acceptance.matrix.injections import CHARON, INNER, OUTER, UPGRADE, Injection, typed
from tests.lab.acceptance.matrix.mesh import Mesh

OWNER, STANDBY, ALL = "owner", "standby", "all"
STOP, FAILURE = "stop", "failure"
NO_LOSS, PLANNED_S, LOST_S, CHARON_S = 0.0, 1.0, 2.0, 5.0
"""The longest outages allowed: none; for a planned action; a lost host or link; a dead or hung charon."""
SHARED_S = 3.0
SLOW_DETECTION_S = 4.0
"""How much later than the network itself traffic may return after a fault that all gateways share."""
BOOT_S = 60.0
"""The longest outage of a client that has to wait for its gateway's boot."""
SITE_S = 3.0
PROBED_S = 30.0
"""For a fault that only probes of the service address, or a BGP keepalive, can find."""
STEERING_S = 5.0
"""For a gateway that no longer passes packets for the public address on."""
LOSSY_S = 15.0
"""With random loss, only sessions and recovery count. A client's second retransmission comes after 11.2 s."""
_EVERYWHERE = ("pair", "sites", "routed")


@dataclasses.dataclass(frozen=True)
class Fault:
    """One row.

    Attributes:
        outage_max_s: applies when it strikes the owner.
        others_max_s: applies to clients whose owner was not struck, as in a fault of a standby.
        is_lasting: protection is impaired until the repair, so `status` must show that.
        lasts_s: the time between striking and observing, in which a late reaction can do harm.
        strikes_new_owner: that may be the bystander's gateway, so `outage_max_s` applies to all clients.
        strikes_site: it strikes all gateways of the victim's site.
        predicted_as: the prediction that must come true, if the fault is a stop or failure of one gateway.
        is_unsafe: the standbys are drained first. The sessions end, which the prediction must say.
    """

    name: str
    injection: Injection
    outage_max_s: float
    is_lasting: bool = False
    lasts_s: float = 4.0
    roles: Sequence[str] = (OWNER, STANDBY)
    layouts: Sequence[str] = ("pair", "sites")
    strikes_new_owner: bool = False
    strikes_site: bool = False
    predicted_as: str = ""
    is_unsafe: bool = False
    others_max_s: float = NO_LOSS


def _stopped(unit: str) -> Injection:
    return typed(f"systemctl stop {unit}", f"systemctl start {unit}")


def _of_new_owner(name: str, injection: Injection, layouts: Sequence[str] = Fault.layouts) -> Fault:
    moved = damage.after_a_move(injection)
    return Fault(name, moved, LOST_S, lasts_s=2, roles=[OWNER], layouts=layouts, strikes_new_owner=True)


def _of_pair(name: str, injection: Injection, outage_max_s: float, role: str, **options) -> Fault:
    return Fault(name, injection, outage_max_s, roles=[role], layouts=["pair"], **options)


def _of_switch(name: str, ports: Sequence[int], *, down_s: float, blocked_s: float = 0.0) -> Fault:
    injection = switches.outage(ports, down_s=down_s, blocked_s=blocked_s)
    return _of_pair(name, injection, SHARED_S, ALL)


def _of_routing(name: str, injection: Injection, outage_max_s: float, *roles: str, **options) -> Fault:
    return Fault(name, injection, outage_max_s, roles=roles, layouts=["routed"], **options)


def _of_site(name: str, injection: Injection, outage_max_s: float, *, is_lasting: bool = True) -> Fault:
    return _of_routing(name, injection, outage_max_s, OWNER, strikes_site=True, is_lasting=is_lasting)


def _without_session(name: str, protocol: str) -> Fault:
    injection = typed(f"birdc disable {protocol}", f"birdc enable {protocol}")
    return _of_routing(name, injection, LOST_S, OWNER, STANDBY, is_lasting=True)


FAULTS = (
    Fault("power-cut", inject.power_cut, LOST_S, predicted_as=FAILURE, is_lasting=True, layouts=_EVERYWHERE),
    Fault("cut-and-roam", damage.roam_in_power_cut, BOOT_S, roles=[OWNER], layouts=["sites"]),
    _of_pair("cut-during-logins", logins.power_cut_during_logins, LOST_S, OWNER, is_lasting=True),
    Fault("poweroff", inject.poweroff, PLANNED_S, predicted_as=STOP, is_lasting=True),
    Fault("reboot", inject.reboot, PLANNED_S, predicted_as=STOP, lasts_s=0),
    Fault("reboot-then-send", inject.reboot_then_send, PLANNED_S, lasts_s=0, layouts=["pair"]),
    Fault("rolling-reboot", inject.rolling_reboot, PLANNED_S, lasts_s=0, roles=[OWNER]),
    Fault("pause", inject.pause, LOST_S, is_lasting=True),
    Fault("charon-restart", typed(f"systemctl restart {CHARON}"), PLANNED_S, predicted_as=STOP, lasts_s=1),
    Fault("charon-stop", _stopped(CHARON), PLANNED_S, is_lasting=True, predicted_as=STOP),
    _of_pair("stop-without-standby", damage.unsafe_stop, BOOT_S, OWNER, predicted_as=STOP, is_unsafe=True),
    Fault(
        "charon-upgrade",
        typed(f"{UPGRADE} {{layout.ike_daemon}} libcharon-extra-plugins"),
        PLANNED_S,
        lasts_s=1,
    ),
    Fault("charon-reload", typed(f"systemctl reload {CHARON}"), NO_LOSS, lasts_s=1),
    Fault("charon-kill", inject.killed(CHARON), CHARON_S),
    Fault("charon-dead", inject.dead(CHARON), CHARON_S, is_lasting=True, lasts_s=6),
    Fault("charon-hang", inject.hung(CHARON), CHARON_S, is_lasting=True, lasts_s=8),
    Fault("charon-late", damage.late_configuration, CHARON_S, lasts_s=1, roles=[OWNER]),
    Fault("charon-kill-in-rekey", damage.charon_killed_in_rekey, CHARON_S, roles=[OWNER], layouts=["sites"]),
    Fault("gossipsa-stop", _stopped("gossipsa"), NO_LOSS, is_lasting=True, layouts=_EVERYWHERE),
    Fault("gossipsa-upgrade", typed(f"{UPGRADE} ./gossipsa_*.deb"), NO_LOSS, lasts_s=1),
    Fault("gossipsa-kill", inject.killed("gossipsa"), NO_LOSS),
    Fault("gossipsa-hang", inject.hung("gossipsa"), NO_LOSS, is_lasting=True),
    _of_pair("gossipsa-restart", inject.restart_everywhere, NO_LOSS, ALL),
    Fault("leave-then-cut", inject.power_cut_after_leaving, LOST_S, is_lasting=True),
    Fault("outer-cable", inject.pulled_cable(OUTER), LOST_S, is_lasting=True),
    Fault("inner-cable", inject.pulled_cable(INNER), LOST_S, is_lasting=True),
    Fault("outer-silent", inject.silent_link(OUTER), LOST_S, is_lasting=True),
    Fault("inner-silent", inject.silent_link(INNER), LOST_S, is_lasting=True),
    Fault("outer-flapping", inject.flapping_link(OUTER), SLOW_DETECTION_S, lasts_s=0),
    _of_pair("outer-isolated", switches.isolated_port, NO_LOSS, STANDBY, is_lasting=True, lasts_s=6),
    _of_pair("outer-filtered", switches.filtered_port, NO_LOSS, STANDBY, is_lasting=True, lasts_s=6),
    _of_switch("switch-blip", [OUTER], down_s=1),
    _of_switch("switch-reboot", [OUTER], down_s=30),
    _of_switch("stack-reboot", [OUTER, INNER], down_s=6, blocked_s=3),
    Fault("site-uplink", inject.isolated_site, LOST_S, is_lasting=True, layouts=["sites"]),
    Fault("mesh-port", inject.blocked_mesh_port, NO_LOSS, is_lasting=True),
    # To each side, the other side has failed: see "Partitions" in docs/limits.md.
    Fault("partition", inject.partition, LOST_S, is_lasting=True, others_max_s=LOST_S),
    Fault("firewall-reload", inject.firewall_reload, NO_LOSS, lasts_s=2),
    _of_new_owner("networkd-restart", damage.networkd_restart),
    _of_new_owner("networkd-after-setup", damage.networkd_after_setup, layouts=["pair"]),
    _of_new_owner("route-flush", typed("ip route flush proto 118")),
    _of_new_owner("link-bounce", damage.link_bounce, layouts=["pair"]),
    Fault("policy-flush", damage.policy_flush, LOST_S, lasts_s=1),
    # The pair has a client that refuses the rekey.
    Fault("sa-flush", typed("ip xfrm state flush"), LOST_S, lasts_s=2, layouts=["sites"]),
    Fault("terminate", damage.terminated_session, PLANNED_S, lasts_s=0, roles=[OWNER]),
    Fault("full-disk", inject.full_disk, NO_LOSS, lasts_s=2),
    Fault("full-disk-restart", inject.restart_on_full_disk, PLANNED_S, lasts_s=1),
    Fault("clock-forward", inject.clock_step(3600), NO_LOSS, lasts_s=2),
    Fault("clock-back", inject.clock_step(-3600), NO_LOSS, lasts_s=2),
    Fault("drain", inject.drain, PLANNED_S, predicted_as=STOP, lasts_s=1),
    _of_pair("drain-target-cut", inject.drain_to_dead_target, SLOW_DETECTION_S, OWNER, is_lasting=True),
    _of_pair("drain-target-kill", inject.drain_to_crashing_target, CHARON_S, OWNER, lasts_s=8),
    _of_pair("move-and-back", inject.move_and_back, PLANNED_S, OWNER),
    _of_pair("maintenance-night", inject.maintenance_night, PLANNED_S, OWNER),
    Fault(
        "lossy-power-cut",
        inject.power_cut_under_loss,
        LOSSY_S,
        is_lasting=True,
        roles=[OWNER],
        layouts=["pair", "routed"],
        others_max_s=LOSSY_S,
    ),
    Fault("steering-deleted", typed("nft flush ruleset"), STEERING_S, layouts=["one-address"]),
    Fault(
        "steering-filtered",
        typed(*(f"iptables-legacy {each} FORWARD -i eth0 -o eth0 -j DROP" for each in ("-I", "-D"))),
        STEERING_S,
        is_lasting=True,
        lasts_s=6,
        layouts=["one-address"],
    ),
    _of_site("site-cut", between_sites.site_cut, SITE_S),
    _of_site("site-offline", between_sites.site_offline, SITE_S),
    _of_site("provider-returns-first", between_sites.provider_returns_first, SITE_S),
    _of_routing("far-gossipsa-stop", between_sites.far_gossipsa_stop, NO_LOSS, OWNER, is_lasting=True),
    _of_site("site-drain", between_sites.site_drain, PLANNED_S, is_lasting=False),
    _of_routing("wan-cut", between_sites.wan(between_sites.CUT), NO_LOSS, ALL, is_lasting=True),
    _of_routing("wan-blip", between_sites.wan(between_sites.CUT, for_s=2), NO_LOSS, ALL),
    _of_routing("wan-loss", between_sites.wan("delay 20ms 15ms loss 5%"), NO_LOSS, ALL),
    _of_routing("sites-split", between_sites.sites_split, SITE_S, ALL, is_lasting=True, lasts_s=6),
    _without_session("provider-bgp-down", "uplink"),
    _without_session("inner-bgp-down", "core"),
    _of_routing("bird-stop", _stopped("bird"), LOST_S, OWNER, STANDBY, is_lasting=True),
    _of_routing("bird-dead", inject.dead("bird"), PROBED_S, OWNER, lasts_s=PROBED_S + 5),
    _of_routing(
        "bird-busy",
        between_sites.power_cut_with_busy_bird,
        between_sites.BUSY_S + LOST_S,
        OWNER,
        is_lasting=True,
    ),
    _of_routing("graceful-reset", between_sites.session_reset, PROBED_S, OWNER, is_lasting=True, lasts_s=20),
    _of_routing(
        "drain-to-filtered", between_sites.drain_to_filtered, PROBED_S, OWNER, strikes_new_owner=True
    ),
    _of_routing("probes-blocked", between_sites.blocked_probes, NO_LOSS, ALL, lasts_s=PROBED_S),
    _of_routing(
        "late-routes",
        between_sites.power_cut_with_late_routes,
        between_sites.LATE_S + LOST_S,
        OWNER,
        is_lasting=True,
    ),
)


@dataclasses.dataclass(frozen=True)
class Cell:
    fault: Fault
    role: str

    @property
    def name(self) -> str:
        return f"{self.fault.name}.{self.role}"

    def victim(self, mesh: Mesh) -> Gateway:
        return mesh.others(mesh.owner())[0] if self.role == STANDBY else mesh.owner()


CELLS = {cell.name: cell for cell in (Cell(fault, role) for fault in FAULTS for role in fault.roles)}


def cells_of(layout: str) -> list[str]:
    return [name for name, cell in CELLS.items() if layout in cell.fault.layouts]
