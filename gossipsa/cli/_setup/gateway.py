"""Sets up this gateway, in two stages. Each run plans from the host's present state, so it can be repeated.

1. Join the mesh. This leaves strongSwan and keepalived alone, and shows which pools other gateways use.
2. Edit strongSwan's files, stop keepalived and restart charon. If the stop or the restart must wait, the
   edits wait too: a reload of edited files would leave the running charon without its pools.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from gossipsa.backends import services
from gossipsa.cli._enrolment.enrol import extends, gateway_keys, key_obstacle, membership
from gossipsa.cli._enrolment.init import setup_options, wanted_labels
from gossipsa.cli._enrolment.join import install_identity, wait_for_charon, wait_for_others
from gossipsa.cli._setup import from_keepalived, strongswan_edits
from gossipsa.cli._setup.authority import create_mesh, keyring_of, own_key
from gossipsa.cli._setup.backup import Backup
from gossipsa.cli._setup.invitation import invite
from gossipsa.cli._setup.mesh import Mesh, comes_true, examine_mesh, is_running, status_of
from gossipsa.cli._setup.pools import (
    Pools,
    choose_pools,
    store_shared_pools,
    stored_shared_pools,
    whole_pools,
)
from gossipsa.cli._setup.proposal import propose
from gossipsa.cli._setup.secret import SetupSecret, decode_secret
from gossipsa.cli._setup.terminal import agrees, may_apply, say, secret_text
from gossipsa.cli._setup.verification import verify_mesh
from gossipsa.cli.host_setup.options import SetupOptions
from gossipsa.cli.host_setup.plan import Plan, can_write
from gossipsa.cli.host_setup.planner import make_plan
from gossipsa.cli.host_setup.pool_plan import ha_pools
from gossipsa.cli.host_setup.restart import restart_cost, why_restart
from gossipsa.cli.host_setup.survey import HostSurvey, survey_host
from gossipsa.daemon._state.state_files import read_gateways
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.key_files import take_text
from gossipsa.wire.enrolment import Invitation
from gossipsa.wire.enrolment_key import enrol
from gossipsa.wire.identity import MeshIdentity
from gossipsa.wire.text_form import TextKind

_REJOIN_S = 10.0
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
            self._secret = take_text(TextKind.SETUP, text, decode_secret, whence="--join", remedy=_NEW_SECRET)
        self._identity = self._present_identity()
        self._shared = stored_shared_pools(self._config) | dict(
            self._secret.shared_pools if self._secret else {}
        )
        self._pools: Pools = {}
        self._backup = Backup(self._config)
        self._has_systemd = services.has_systemd(services.GOSSIPSA_UNITS[0])

    def run(self) -> None:
        """Raises GossipsaError if the setup fails, or the operator must do something to finish it."""
        survey = survey_host(self._options.vici)
        if self._identity is None:
            self._options = propose(survey, self._options, self._secret)
        first_stage, planned = make_plan(survey, replace(self._options, pools={}))
        if self._identity is None and self._secret is None and planned.gateway.addresses.has_any:
            self._shared = whole_pools(survey, self._options)
        plan = self._plan(survey, examine_mesh(self._config))
        changes = list(self._changes(survey, plan, planned))
        say(*changes or ["Nothing to change."], *(f"warning: {each}" for each in plan.warnings))
        if (changes or self._arguments.dry_run) and not may_apply(self._arguments):
            return
        configuration = self._join(first_stage)
        mesh = examine_mesh(self._config)
        unfinished = self._switch_over(configuration, mesh)
        if not unfinished and not is_running(self._config):
            unfinished = self._manual_start
        if not mesh.others and (authority := own_key(configuration)):
            invite(load_configuration(self._config), authority, self._pools)
        if unfinished:
            raise GossipsaError(f"setup is not finished: {unfinished}. Then run this command again")
        verify_mesh(load_configuration(self._config))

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
        elif self._config.exists() and self._config.stat().st_size:
            configuration = load_configuration(self._config)
            if configuration.identity_file.exists():
                present = keyring_of(configuration).own
            elif configuration.trust_file.exists():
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

    def _plan(self, survey: HostSurvey, mesh: Mesh) -> Plan:
        """Choose the pools, and plan all files."""
        others = dict(self._secret.gateways if self._secret else {})
        for name, pools in mesh.pools.items():
            # The secret also has the part that the inviting gateway is about to use.
            others[name] = others.get(name) if pools is None else (*pools, *(others.get(name) or ()))
        others.pop(self._labels.name, None)
        self._pools = choose_pools(survey, self._options, self._shared, others)
        options = replace(self._options, pools=self._pools)
        plan, planned = make_plan(survey, options)
        if planned.charon is not None:
            strongswan_edits.replace_pools(plan, survey, ha_pools(survey, options))
            strongswan_edits.copy_attributes(plan, survey, self._secret.attributes if self._secret else {})
            strongswan_edits.accept_service_addresses(plan, survey, planned)
        if plan.steps:
            raise ConfigurationError("\n  ".join(["do this first, and run this command again:", *plan.steps]))
        plan.warnings += self._warnings(survey, planned)
        return plan

    def _warnings(self, survey: HostSurvey, planned: Configuration) -> Iterator[str]:
        clients = survey.charon.ike_sas if survey.charon else 0
        if 0 < sum(each.num_addresses for each in self._pools.values()) < 2 * clients:
            yield f"the pools are small for charon's IKE_SAs ({clients} now). Name larger ones with --pool."
        if from_keepalived.is_replaced(survey, planned):
            yield from from_keepalived.warnings(survey)
        if self._identity is not None:
            return
        if not planned.gateway.addresses.has_any:
            yield (
                "without a service address, only clients that follow a redirect fail over. For Windows, "
                "Apple and Android clients and those behind NAT, add --service-address ADDRESS."
            )
        for address in (*self._options.service_addresses, *(each for _, each in self._options.linked)):
            if survey.has_address(address) and not survey.keepalived.manages(address):
                yield f"remove {address} from this host's network configuration: gossipsa manages it."

    def _changes(self, survey: HostSurvey, plan: Plan, planned: Configuration) -> Iterator[str]:
        name = self._labels.name
        if self._identity is None and self._secret is not None:
            yield f"Join the mesh of {', '.join(sorted(self._secret.gateways))} as {name}."
        elif self._identity is None:
            yield f"Create a new mesh, with {name} as its first gateway."
        for pool, network in self._pools.items():
            if pool not in self._options.pools:
                yield f"Lease {network} ({network.num_addresses - 2:,} virtual IPs) from pool {pool}."
        for each in plan.files:
            if each.is_changed:
                yield f"{'Create' if each.old is None else 'Back up and edit'} {each.file}:"
                yield from (f"  {change.setting}" for change in each.changes)
        is_up = is_running(self._config)
        if self._has_systemd and (plan.files[0].is_changed or not is_up):
            yield "Restart gossipsa. Clients stay connected." if is_up else "Start gossipsa."
        if from_keepalived.is_replaced(survey, planned):
            yield "Stop and disable keepalived, on its MASTER last."
        if survey.is_charon_running and _needs_restart(survey, plan, planned):
            cost = restart_cost(survey)
            condition = "" if self._arguments.restart_charon else ", if you agree to that separately"
            yield f"Restart charon{condition}. {cost}" if cost else "Restart charon, which has no clients."

    def _join(self, plan: Plan) -> Configuration:
        """The first stage."""
        self._backup.write(plan.files[:1])
        self._options = replace(self._options, settings=())
        store_shared_pools(self._config, self._shared)
        configuration = load_configuration(self._config)
        invitation = self._admission(configuration)
        is_new = invitation.identity != self._identity and install_identity(configuration, invitation)
        has_met_others = not is_new and read_gateways(configuration.state_directory) is not None
        if self._has_systemd and (is_new or plan.files[0].is_changed or not is_running(self._config)):
            services.start_gossipsa()
            _wait_for_known_gateways(configuration)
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
        if configuration.charon is None:
            return None
        survey, shown = survey_host(configuration.charon.vici_path), self._pools
        plan = self._plan(survey, mesh)
        for name, network in self._pools.items() - shown.items():
            say(f"Another gateway has that part of pool {name}, so this one leases {network}.")
        stops_keepalived = from_keepalived.is_replaced(survey, configuration)
        if stops_keepalived and (reason := from_keepalived.why_not_stop(survey, configuration, mesh)):
            return reason
        if stops_keepalived and not (self._has_systemd and services.has_systemd(from_keepalived.UNIT)):
            return "with gossipsa running, stop keepalived and remove its configuration, on the MASTER last"
        restarts = _needs_restart(survey, plan, configuration)
        if restarts and survey.is_charon_running and not self._may_restart(survey):
            return (
                "clients are unprotected until charon restarts, and its files are unchanged. When clients "
                "may reconnect, add --restart-charon"
            )
        self._backup.write(plan.files)
        if not self._has_systemd and (restarts or plan.files[0].is_changed):
            return f"{self._manual_start}, and restart charon without reloading it first"
        if plan.files[0].is_changed:
            services.restart(services.GOSSIPSA_UNITS[1])
            _wait_for_known_gateways(configuration)
        if stops_keepalived:
            services.disable(from_keepalived.UNIT)
            say("Stopped and disabled keepalived.")
        if not restarts:
            return None
        if (unit := services.unit_that_runs(services.CHARON_UNITS)) is None:
            return "no systemd unit runs charon. Start or restart charon, without reloading it first"
        services.restart(unit)
        say(f"Restarted {unit}.")
        survey = wait_for_charon(configuration.charon.vici_path)
        reason = why_restart(survey) if survey.is_charon_running else "charon is not running"
        return reason and f"{reason}. Find the cause with `journalctl -u {unit}`"

    def _may_restart(self, survey: HostSurvey) -> bool:
        if self._arguments.restart_charon or (cost := restart_cost(survey)) is None:
            return True
        return not self._arguments.yes and agrees(f"{cost} Restart charon now?")

    @property
    def _manual_start(self) -> str:
        return (
            f"gossipsa has no systemd unit. Start or restart `gossipsa run --config {self._config}` yourself"
        )


def _is_refused(config: Path) -> bool:
    return any(each.refuses_us for each in status_of(config).refusals)


def _wait_for_known_gateways(configuration: Configuration) -> None:
    """Give a restarted daemon time to find the mesh again. Some gateways may be down."""
    if read_gateways(configuration.state_directory):
        comes_true(
            lambda: all(each.state == "alive" for each in status_of(configuration.file).members),
            within_s=_REJOIN_S,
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
