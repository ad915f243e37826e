"""Sets up this gateway, in two stages. Each run plans from the host's present state, so it can be repeated.

1. Join the mesh. This leaves strongSwan and keepalived alone, and shows which pools other gateways use.
   While keepalived has the addresses, gossipsa runs without them.
2. Write the precautions, edit strongSwan's files, restart charon and stop keepalived. If the stop or the
   restart must wait, the edits wait too: a reload of edited files would leave charon without its pools.
"""

import argparse
import re
import time
from collections.abc import Iterator
from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path

from gossipsa.backends import services
from gossipsa.cli.enrolment.enrol import extends, gateway_keys, key_obstacle, membership
from gossipsa.cli.enrolment.init import setup_options, wanted_labels
from gossipsa.cli.enrolment.join import install_identity, wait_for_others
from gossipsa.cli.setup import strongswan_edits
from gossipsa.cli.setup.address_checks import AddressChecks, floating_members
from gossipsa.cli.setup.address_plan import AddressPlan
from gossipsa.cli.setup.addresses import require_devices, without_addresses
from gossipsa.cli.setup.authority import create_mesh, keyring_of, own_key
from gossipsa.cli.setup.backup import Backup
from gossipsa.cli.setup.charon_warnings import failover_warnings, restart_warnings
from gossipsa.cli.setup.host_state import held_groups
from gossipsa.cli.setup.invitation import invite
from gossipsa.cli.setup.keepalived import handover
from gossipsa.cli.setup.mesh import (
    Mesh,
    examine_mesh,
    is_running,
    live_gateways,
    status_of,
    wait_for_known_gateways,
)
from gossipsa.cli.setup.own_address import PAGE, require_free
from gossipsa.cli.setup.plan.options import SetupOptions
from gossipsa.cli.setup.plan.plan import Plan, can_write, read_if_present
from gossipsa.cli.setup.plan.planner import make_plan
from gossipsa.cli.setup.plan.pool_plan import ha_pools
from gossipsa.cli.setup.plan.restart import restart_cost, why_restart
from gossipsa.cli.setup.plan.survey import HostSurvey, survey_host
from gossipsa.cli.setup.pools import (
    Pools,
    choose_pools,
    store_shared_pools,
    stored_shared_pools,
    whole_pools,
    why_ha_pools,
    with_reservations,
)
from gossipsa.cli.setup.precautions import plan_drop_ins, plan_spi_range, write_precautions
from gossipsa.cli.setup.proposal import propose
from gossipsa.cli.setup.public_address import require_steerable, route_advice
from gossipsa.cli.setup.secret import SetupSecret, decode_secret
from gossipsa.cli.setup.switch_over import SwitchOver
from gossipsa.cli.setup.terminal import may_apply, may_restart, say, secret_text
from gossipsa.cli.setup.trial_move import NoTrafficError, try_moves
from gossipsa.cli.setup.verification import verify_mesh, with_other_groups
from gossipsa.config_files.input_files import path_exists
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.daemon.doctor.charon_checks import check_known_crash
from gossipsa.daemon.features.routed.checks import check_routing
from gossipsa.daemon.state.state_files import read_gateways
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.key_files import take_text
from gossipsa.wire.enrolment import Invitation
from gossipsa.wire.enrolment_key import enrol
from gossipsa.wire.identity import MeshIdentity
from gossipsa.wire.text_form import TextKind

_PASTED_COMMAND = re.compile(r"""echo\s+['"]?(gossipsa-setup:[^'"|]*)""")
_NEW_SECRET = "Run `gossipsa setup --invite` on a gateway of the mesh, and paste the whole command here"


class GatewaySetup:
    """One run of the command. The constructor checks the options and the secret, and writes nothing."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self._arguments = arguments
        self._options = _options(arguments)
        self._config = self._options.config
        if not arguments.dry_run and not can_write(self._config):
            raise ConfigurationError(f"{self._config}: cannot be written. Run this command as root")
        self._labels = wanted_labels(arguments)
        self._secret: SetupSecret | None = None
        if arguments.join is not None:
            text = secret_text(arguments.join, "Secret (gossipsa-setup:...): ")
            text = pasted[1] if (pasted := _PASTED_COMMAND.search(text)) else text
            self._secret = take_text(TextKind.SETUP, text, decode_secret, whence="--join", remedy=_NEW_SECRET)
        self._identity = self._present_identity()
        self._shared = stored_shared_pools(self._config) | dict(
            self._secret.shared_pools if self._secret else {}
        )
        self._pools: Pools = {}
        self._why_ha = self._spi_range = ""
        self._backup = Backup(self._config)
        self._addresses = AddressPlan(arguments, is_new=self._identity is None)
        self._switch: SwitchOver | None = None
        self._restarts = False
        self._linked = [each for _, each in self._options.linked]
        self._has_systemd = services.has_systemd(services.GOSSIPSA_UNITS[0])

    def run(self) -> None:
        """Raises GossipsaError if the setup fails, or the operator must do something to finish it."""
        survey = survey_host(self._options.vici)
        if can_write(self._config):
            _require_readable(survey)
        # Planning needs a fixed address for the mesh.
        require_free(survey, {*self._options.service_addresses, *self._linked})
        if self._identity is None:
            self._options = propose(survey, self._options, self._secret)
        self._why_ha = why_ha_pools(survey, self._options, self._secret.gateways if self._secret else {})
        has_charon = make_plan(survey, replace(without_addresses(self._options), pools={}))[1].charon
        if has_charon and not self._why_ha and (not self._shared or ha_pools(survey, self._options)):
            self._options = with_reservations(survey, self._options)
        mesh = examine_mesh(self._config)
        options = self._addresses.complete(survey, self._options, mesh)
        first_stage, planned = make_plan(survey, replace(options, pools={}))
        doubts = self._check_addresses(survey, planned, mesh)
        require_steerable(survey, mesh, planned)
        if first_stage.files[0].is_changed:
            require_devices(planned)
        if is_deferred := handover.is_replaced(survey, planned) and self._controls_keepalived:
            first_stage, _ = make_plan(survey, replace(without_addresses(self._options), pools={}))
        if (
            self._why_ha
            and self._identity is None
            and self._secret is None
            and planned.gateway.addresses.has_any
        ):
            self._shared = whole_pools(survey, self._options)
        plan, _ = self._plan(survey, mesh)
        changes = list(self._changes(survey, plan, planned))
        say(*changes or ["Nothing to change."], *(f"warning: {each}" for each in (*plan.warnings, *doubts)))
        if (changes or self._arguments.dry_run) and not may_apply(self._arguments):
            return
        if self._identity is None and self._secret is not None:
            self._backup.note(owes_test_move=True)
        configuration = self._join(first_stage)
        if not is_deferred:
            self._options = replace(without_addresses(self._options), settings=())
        self._addresses.finish_removal(is_restarted=self._has_systemd)
        mesh = examine_mesh(self._config)
        unfinished = self._switch_over(configuration, mesh)
        if not unfinished and not is_running(self._config):
            unfinished = self._manual_start
        if not mesh.others and (authority := own_key(configuration)):
            invite(load_configuration(self._config), authority, self._pools, pending=planned)
        for line in route_advice(planned):
            say(line)
        if unfinished:
            raise GossipsaError(f"setup is not finished: {unfinished}. Then run this command again")
        is_regrouped = self._identity and changes and (self._linked or self._arguments.remove_address)
        if is_regrouped and (others := ", ".join(with_other_groups(configuration))):
            say(f"Failover is not verified yet: change the addresses on {others} in the same way.")
        else:
            verify_mesh(load_configuration(self._config), self._try_moves)

    def _check_addresses(self, survey: HostSurvey, planned: Configuration, mesh: Mesh) -> list[str]:
        """Returns warnings. Raises ConfigurationError."""
        written = set()
        # The options may be what makes the file valid.
        with suppress(ConfigurationError):
            written = {each.address for each in floating_members(load_configuration(self._config))}
        return AddressChecks(survey, planned, mesh).check(
            self._options,
            settled=written if self._identity else set(),
            expected=written | (self._secret.floating_addresses if self._secret else set()),
        )

    def _try_moves(self) -> None:
        if self._arguments.move_addresses or self._backup.record.owes_test_move:
            failed_drill = None
            with self._switch.or_back() if self._switch else nullcontext():
                try:
                    try_moves(load_configuration(self._config), self._arguments)
                except NoTrafficError as error:
                    # Returning to keepalived would end the sessions, and repair nothing.
                    failed_drill = error
            if failed_drill is not None:
                raise failed_drill
            self._backup.note(owes_test_move=False)

    def _present_identity(self) -> MeshIdentity | None:
        """This gateway's usable identity. Raises ConfigurationError if it has none and cannot get one."""
        present, name, now_s = None, self._labels.name, int(time.time())
        if self._secret is not None:
            present, trust = membership(self._config, self._secret.key, now_s=now_s)
            obstacle = key_obstacle(self._secret.key, trust, name, now_s=now_s, remedy=_NEW_SECRET)
            if present is None and obstacle:
                raise ConfigurationError(obstacle)
            if present is None and name in self._secret.gateways:
                raise ConfigurationError(
                    f"the mesh already has a gateway named {name}. Add --name NAME. To replace that gateway, "
                    f"first run `gossipsa setup --revoke {name}` on another one"
                )
        elif path_exists(self._config) and self._config.stat().st_size:
            configuration = load_configuration(self._config)
            if path_exists(configuration.identity_file):
                present = keyring_of(configuration).own
            elif path_exists(configuration.trust_file):
                raise ConfigurationError(
                    f"{configuration.trust_file}: belongs to a mesh, but this gateway has no identity. "
                    f"{_NEW_SECRET}. To create a new mesh, delete the file"
                )
        if present is not None and (present.name, present.site, present.zone) != self._labels:
            raise ConfigurationError(
                f"this gateway has joined as {present.name}. To change its name, site or zone, revoke it and "
                "join again"
            )
        return present

    def _plan(self, survey: HostSurvey, mesh: Mesh) -> tuple[Plan, Configuration]:
        """Choose the pools, and plan all files."""
        others = dict(self._secret.gateways if self._secret else {})
        for name, pools in mesh.pools.items():
            # The secret also has the part that the inviting gateway is about to use.
            others[name] = others.get(name) if pools is None else (*pools, *(others.get(name) or ()))
        others.pop(self._labels.name, None)
        self._pools = choose_pools(survey, self._options, self._shared, others, moves_all=bool(self._why_ha))
        options = replace(self._addresses.complete(survey, self._options, mesh), pools=self._pools)
        plan, planned = make_plan(survey, options)
        if planned.charon is not None:
            strongswan_edits.replace_pools(plan, survey, ha_pools(survey, options))
            strongswan_edits.copy_attributes(plan, survey, self._secret.attributes if self._secret else {})
            # A reload is enough for the remaining edits.
            self._restarts = _needs_restart(survey, plan, planned)
            strongswan_edits.accept_service_addresses(plan, survey, planned, self._linked)
            ranges = {each: mesh.spi_ranges.get(each) for each in others}
            self._spi_range = plan_spi_range(plan, survey, self._labels.name, ranges)
        plan_drop_ins(plan, survey.settings, planned)
        if plan.steps:
            raise ConfigurationError("\n  ".join(["do this first, and run this command again:", *plan.steps]))
        plan.warnings += self._warnings(survey, planned)
        return plan, planned

    def _warnings(self, survey: HostSurvey, planned: Configuration) -> Iterator[str]:
        clients = survey.charon.ike_sas if survey.charon else 0
        if 0 < sum(each.num_addresses for each in self._pools.values()) < 2 * clients:
            yield f"the pools are small for charon's IKE_SAs ({clients} now). Name larger ones with --pool."
        if self._why_ha and self._pools:
            yield f"the pools move to charon's ha plugin, because {self._why_ha}. See docs/pools.md."
        yield from self._addresses.warnings
        yield from (f"{each.cause}; {each.remedy}." for each in check_routing(planned))
        if self._restarts:
            yield from restart_warnings(survey)
        if planned.charon is not None and (self._restarts or self._identity is None):
            yield from failover_warnings(survey)
        if self._identity is not None:
            return
        if planned.is_routed and not self._labels.site:
            yield (
                "this gateway has no site, so all copies of a client could be in the same data centre. Add "
                "--site NAME now: changing it later means joining again."
            )
        for finding in check_known_crash(survey.charon) if survey.charon else ():
            yield f"{finding.cause}; {finding.remedy}."
        former = self._backup.last_undone(self._config)
        if former and not planned.notify and re.search(r"(?m)^\[\[notify]]", read_if_present(former) or ""):
            yield f"the undo removed notify programs. To keep them, copy [[notify]] from {former}."
        if not planned.gateway.addresses.has_any:
            yield (
                "without a service address, only clients that follow a redirect fail over. For Windows, "
                "Apple and Android clients and those behind NAT, add --service-address ADDRESS. That can be "
                f"the address that they use now: see {PAGE}."
            )

    def _changes(self, survey: HostSurvey, plan: Plan, planned: Configuration) -> Iterator[str]:
        name = self._labels.name
        if self._identity is None and self._secret is not None:
            yield f"Join the mesh of {', '.join(sorted(self._secret.gateways))} as {name}."
        elif self._identity is None:
            yield f"Create a new mesh, with {name} as its first gateway."
        elif self._renews_identity():
            yield f"Replace the mesh identity of {name} by one from this invitation."
        for pool, network in self._pools.items():
            if pool not in self._options.pools:
                yield f"Lease {network} ({network.num_addresses - 2:,} virtual IPs) from pool {pool}."
        for each in (*plan.files, *plan.precautions):
            if each.is_changed:
                when = f", which takes effect {each.takes_effect}" if each in plan.precautions else ""
                yield f"{'Create' if each.old is None else 'Back up and edit'} {each.file}{when}:"
                yield from (f"  {change.setting}" for change in each.changes)
        is_up = is_running(self._config)
        if self._has_systemd and (plan.files[0].is_changed or not is_up or self._renews_identity()):
            yield "Restart gossipsa. Clients stay connected." if is_up else "Start gossipsa."
        if handover.is_replaced(survey, planned):
            yield "Stop and disable keepalived, on its MASTER last. Mask its unit, so that nothing starts it."
            if held_groups(planned) and not handover.is_master(survey, planned):
                yield "This host's clients reconnect twice: now, and when the other MASTER is set up."
        if survey.is_charon_running and self._restarts:
            cost = self._restart_cost(survey)
            condition = "" if self._arguments.restart_charon else ", if you agree to that separately"
            yield f"Restart charon{condition}. {cost}" if cost else "Restart charon, which has no clients."
        elif self._has_systemd and (self._restarts or any(each.is_changed for each in plan.files[1:])):
            yield "Start charon." if self._restarts else "Reload strongSwan. Clients stay connected."

    def _renews_identity(self) -> bool:
        if self._secret is None or self._identity is None:
            return False
        key, now_s = self._secret.key, int(time.time())
        return extends(key, self._identity, membership(self._config, key, now_s=now_s)[1], now_s=now_s)

    def _join(self, plan: Plan) -> Configuration:
        """The first stage."""
        self._backup.write(plan.files[:1])
        store_shared_pools(self._config, self._shared)
        configuration = load_configuration(self._config)
        invitation = self._admission(configuration)
        is_new = invitation.identity != self._identity and install_identity(configuration, invitation)
        has_met_others = not is_new and read_gateways(configuration.state_directory) is not None
        if self._has_systemd and (is_new or plan.files[0].is_changed or not is_running(self._config)):
            services.start_gossipsa()
            wait_for_known_gateways(configuration)
        elif is_new and is_running(self._config) and _is_refused(self._config):
            raise GossipsaError(
                "setup is not finished: restart gossipsa, which still uses its earlier mesh identity. "
                "Then run this command again"
            )
        if configuration.gateway.addresses.own and services.has_systemd(services.ADDRESSES_UNIT):
            services.enable(services.ADDRESSES_UNIT)
        if not has_met_others and (self._has_systemd or is_running(self._config)):
            wait_for_others(self._config, invitation, configuration.gateway.mesh_endpoint)
        return configuration

    def _admission(self, configuration: Configuration) -> Invitation:
        identity, now_s = self._identity, int(time.time())
        if self._secret is None:
            if identity is None:
                return create_mesh(configuration, self._labels, self._arguments.recovery_key)
            return Invitation(identity, keyring_of(configuration).trust, configuration.gateway.seeds)
        key = self._secret.key
        _, trust = membership(self._config, key, now_s=now_s)
        # An earlier secret may have expired before any gateway saw the identity that it signed.
        if identity is None or extends(key, identity, trust, now_s=now_s):
            begin_s = max(now_s, key.grant.delegation.issued_s, identity.not_before_s + 1 if identity else 0)
            identity = enrol(key, gateway_keys(configuration, trust), **self._labels._asdict(), now_s=begin_s)
        return Invitation(identity, trust, key.seeds)

    def _switch_over(self, configuration: Configuration, mesh: Mesh) -> str | None:
        """The second stage. Returns what the operator must do to finish it, if anything."""
        survey = survey_host(configuration.charon.vici_path if configuration.charon else None)
        shown, shown_range = self._pools, self._spi_range
        plan, planned = self._plan(survey, mesh)
        if self._spi_range not in ("", shown_range):
            say(f"To avoid the other gateways' ranges, this one takes the SPIs {self._spi_range}.")
        for warning in write_precautions(plan.precautions, lambda each: self._backup.write([each])):
            say(f"warning: {warning}")
        if configuration.charon is None:
            return None
        for name, network in self._pools.items() - shown.items():
            say(f"Another gateway has that part of pool {name}, so this one leases {network}.")
        for line in self._addresses.homes(mesh, planned):
            say(line)
        stops_keepalived, restarts = handover.is_replaced(survey, planned), self._restarts
        if stops_keepalived and (reason := handover.why_not_stop(survey, planned, mesh)):
            return reason
        if stops_keepalived and not self._controls_keepalived:
            return "with gossipsa running, stop keepalived and remove its configuration, on the MASTER last"
        if (
            restarts
            and survey.is_charon_running
            and not may_restart(self._arguments, self._restart_cost(survey))
        ):
            return (
                "clients are unprotected until charon restarts, and its files are unchanged. When clients "
                "may reconnect, add --restart-charon"
            )
        if not (stops_keepalived or restarts or any(each.is_changed for each in plan.files)):
            return None
        if mesh.others and (stops_keepalived or not (survey.charon and survey.charon.has_ha)):
            self._backup.note(owes_test_move=True)
        unit = services.charon_unit() if self._has_systemd else None
        is_foreign = survey.is_charon_running and not (unit and services.unit_that_runs((unit,)))
        if unit is None or is_foreign:
            return self._without_unit(plan, keeps_keepalived=stops_keepalived)
        self._switch = SwitchOver(survey, plan, planned, self._backup, unit)
        self._switch.run(restarts=restarts)
        return None

    def _without_unit(self, plan: Plan, *, keeps_keepalived: bool) -> str | None:
        """Write the files for a charon that systemd does not run. Returns the operator's next step."""
        if keeps_keepalived:
            return "no systemd unit runs charon. Stop it (`ipsec stop`), and start its unit with systemctl"
        self._backup.write(plan.files)
        step = (
            "start or restart charon, without reloading it first" if self._restarts else "reload strongSwan"
        )
        if not self._has_systemd:
            return f"{self._manual_start}, and {step}"
        if plan.files[0].is_changed:
            services.restart(services.GOSSIPSA_UNITS[1])
        return f"no systemd unit runs charon, so {step}"

    def _restart_cost(self, survey: HostSurvey) -> str | None:
        is_protected = (
            survey.charon and survey.charon.has_ha and self._has_systemd and is_running(self._config)
        )
        return restart_cost(survey, drains=bool(is_protected and live_gateways(status_of(self._config))))

    @property
    def _controls_keepalived(self) -> bool:
        return self._has_systemd and services.has_systemd(handover.UNIT)

    @property
    def _manual_start(self) -> str:
        return (
            f"gossipsa has no systemd unit. Start or restart `gossipsa run --config {self._config}` yourself"
        )


def _is_refused(config: Path) -> bool:
    return any(each.refuses_us for each in status_of(config).refusals)


def _require_readable(survey: HostSurvey) -> None:
    """A plan from a part of the configuration could break the rest."""
    unreadable = dict(survey.files.unreadable)
    if survey.keepalived.is_in_use:
        unreadable |= dict.fromkeys(
            survey.keepalived.unreadable, "it includes itself, is too large, or needs root"
        )
    for file, why in unreadable.items():
        raise ConfigurationError(
            f"{file}: cannot be read: {why}. Nothing was changed. Fix that, and try again"
        )


def _needs_restart(survey: HostSurvey, plan: Plan, configuration: Configuration) -> bool:
    return configuration.charon is not None and (
        any(each.is_changed for each in plan.files[1:]) or survey.charon is None or bool(why_restart(survey))
    )


def _options(arguments: argparse.Namespace) -> SetupOptions:
    if len(arguments.service_address) == 1:
        arguments.linked_address = [
            each if "=" in each else f"{arguments.service_address[0]}={each}"
            for each in arguments.linked_address
        ]
    options = setup_options(arguments)
    targets = [("verify", "targets", arguments.target)] if arguments.target else []
    command = options.command.replace("gossipsa init", "gossipsa setup", 1)
    return replace(options, command=command, settings=(*options.settings, *targets))
