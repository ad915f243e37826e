"""`gossipsa setup --undo`: takes this gateway out of the mesh, and reverses what setup did to the host.

gossipsa.toml and the record of edits go last, so the command can be repeated after an interruption.
"""

import argparse
from collections.abc import Iterator
from contextlib import suppress

from gossipsa.backends import services
from gossipsa.cli.common.asking import ask
from gossipsa.cli.operate.draining import drain_and_wait
from gossipsa.cli.setup.authority import key_file
from gossipsa.cli.setup.backup import Backup
from gossipsa.cli.setup.host_state import disable_daemon, held_groups, release, remove_guards
from gossipsa.cli.setup.keepalived import handover
from gossipsa.cli.setup.mesh import comes_true, is_running, live_gateways, status_of
from gossipsa.cli.setup.plan.plan import can_write
from gossipsa.cli.setup.plan.restart import restart_cost
from gossipsa.cli.setup.plan.survey import survey_host
from gossipsa.cli.setup.terminal import despite_hangup, may_apply, may_restart, say
from gossipsa.cli.setup.undo_files import UndoFiles
from gossipsa.config_files.input_files import path_exists
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.daemon.doctor.keepalived import is_moved
from gossipsa.daemon.features.guards.network_guards import STATE_FILE
from gossipsa.daemon.features.leases import gate, ledger_file
from gossipsa.daemon.state import state_files
from gossipsa.daemon.state.restart_store import RestartStore
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.identifiers import IpAddress

_MESH_STATE = (
    *(
        state_files.TRUST_FILE,
        state_files.MEMBERS_FILE,
        state_files.GATEWAYS_FILE,
        state_files.REDIRECTED_OWNERS_FILE,
    ),
    state_files.STOPPED_FILE,
    *(state_files.PINNED_FILE, state_files.IDENTITIES_FILE, state_files.DRAINED_FILE, STATE_FILE),
    *(gate.FILE_NAME, ledger_file.FILE_NAME, state_files.ENDED_FILE, state_files.SITES_FILE),
    *state_files.SESSION_FILES,
)
_CLEANING_S = 10.0
_KEEPALIVED_WAITS = (
    "keepalived stays off while gossipsa on another gateway manages its addresses. After the last gateway, "
    "run this command here again."
)


class Undo:
    """One run of the command. The constructor plans, and writes nothing."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self._arguments, self._config = arguments, arguments.config
        if not can_write(self._config):
            raise ConfigurationError(f"{self._config}: cannot be written. Run this command as root")
        self._configuration = ours = load_configuration(self._config) if path_exists(self._config) else None
        self._vici = arguments.vici or (ours.charon.vici_path if ours and ours.charon else None)
        self._survey = survey_host(self._vici)
        self._backup = Backup(self._config, is_undo=True)
        self._files = UndoFiles(self._survey, self._config, ours, self._backup)
        self._status = status_of(self._config) if is_running(self._config) else None
        self._others = live_gateways(self._status) if self._status else []
        self._has_systemd = services.has_systemd(services.GOSSIPSA_UNITS[0])
        self._restarts = self._files.concern_charon or bool(
            ours and self._survey.charon and self._survey.charon.has_ha
        )
        self._unit = services.charon_unit() if self._has_systemd and self._restarts else None
        keepalived = self._survey.keepalived
        # Version 0.4.0 kept no record.
        self._owes_keepalived = not keepalived.is_running and any(
            self._backup.record.replaced_keepalived or (ours and is_moved(each.address, ours))
            for each in keepalived.addresses
        )
        self._with_heir = {
            each.address
            for each in (self._status.addresses if self._status else ())
            if {each.holder, *each.takers}.intersection(self._others)
        }
        self._drains = bool(self._others and self._status and (self._status.owned or self._with_heir))
        if ours and not self._status and self._held() and state_files.read_gateways(ours.state_directory):
            raise GossipsaError(
                f"this host has {self._held()[0]}, which cannot move while gossipsa is stopped. "
                "Start gossipsa, or delete the address from the host, and run this command again"
            )
        self._starts_keepalived = (
            self._owes_keepalived and not self._others and not handover.would_collide(keepalived)
        )

    def run(self) -> None:
        """Raises GossipsaError if a step fails, or the operator must do something to finish."""
        if not (
            self._configuration
            or self._files.concern_charon
            or self._files.drop_ins
            or self._starts_keepalived
        ):
            say(_KEEPALIVED_WAITS if self._owes_keepalived else "Nothing to undo.")
            return
        if self._drains:
            self._require_movable()
        say(*self._changes())
        if not may_apply(self._arguments):
            return
        self._empty()
        with despite_hangup():
            if self._owes_keepalived:
                self._backup.note(replaced_keepalived=True)
            self._files.apply()
            self._restart_without_gossipsa()
            if self._starts_keepalived and self._has_systemd:
                handover.restore(self._survey.keepalived, self._backup)
            self._forget()
        if left := list(self._left_to_operator()):
            raise GossipsaError(
                f"the files are restored, but no systemd unit was found. Now {', and '.join(left)}"
            )
        say(*self._outcome())
        if self._status and self._others:
            say(f"If the mesh stays, run `gossipsa setup --revoke {self._status.name}` on {self._others[0]}.")

    def _outcome(self) -> Iterator[str]:
        if self._backup.record.replaced_keepalived:
            yield f"The undo is not finished, so keep the package. {_KEEPALIVED_WAITS}"
            return
        yield "Setup is undone. You can remove the package."
        if self._starts_keepalived and self._configuration:
            yield "Run this command again on each gateway that was undone earlier, to start its keepalived."

    def _held(self) -> list[IpAddress]:
        """The groups that gossipsa, and not keepalived, has put on this host."""
        keepalived = self._survey.keepalived
        held = held_groups(self._configuration) if self._configuration else []
        return [each for each in held if not (keepalived.is_running and keepalived.manages(each))]

    def _stays(self, address: IpAddress) -> bool:
        """True if nothing else will serve the clients of a group."""
        is_returned = self._starts_keepalived and self._survey.keepalived.manages(address)
        return not is_returned and str(address) not in self._with_heir

    def _changes(self) -> Iterator[str]:
        ours = self._configuration
        if self._others:
            yield f"Move clients and addresses to {', '.join(self._others)}, and leave the mesh."
        if ours:
            yield f"Stop and disable gossipsa, delete its mesh keys, and move {self._config} to the backup."
            yield "Delete this gateway's session log."
        yield from self._files.describe()
        if self._restarts:
            yield f"Restart charon. {'' if self._others else restart_cost(self._survey) or ''}".strip()
        if self._starts_keepalived:
            yield "Start keepalived. If it takes the addresses from another host, clients must reconnect."
        elif self._owes_keepalived:
            yield _KEEPALIVED_WAITS
        if ours:
            for group in map(ours.address_backend.group_of, filter(self._stays, self._held())):
                yield (
                    f"warning: this host keeps {', '.join(map(str, (*group.members, *group.routes)))} "
                    "only until it reboots. Add what clients need to its network configuration."
                )
        if ours and self._others and path_exists(key_file(ours)):
            yield "warning: afterwards, only the recovery key can add and revoke gateways."
        if self._starts_keepalived and ours:
            yield (
                "warning: no other gateway is known to run gossipsa. Undo the setup on any that is only "
                "stopped or down before it returns, or two hosts could hold the addresses."
            )

    def _empty(self) -> None:
        """Drain, and get consent for what stays. Raises GossipsaError with the gateway back in service."""
        ours = self._configuration
        was_drained = ours is not None and state_files.is_drained(ours.state_directory)
        try:
            if self._drains:
                self._drain()
            survey = survey_host(self._vici)
            if (
                self._restarts
                and survey.is_charon_running
                and not may_restart(self._arguments, restart_cost(survey))
            ):
                raise GossipsaError("nothing was undone. When clients may reconnect, add --restart-charon")
        except GossipsaError, KeyboardInterrupt:
            if self._others and not was_drained:
                ask(self._config, "undrain")
            raise

    def _require_movable(self) -> None:
        for each in status_of(self._config).addresses:
            if each.state == "held" and (each.pinned or (self._owes_keepalived and not each.takers)):
                remedy = "Unpin it" if each.pinned else "Undrain or repair one (see `gossipsa status`)"
                raise GossipsaError(
                    f"nothing was undone: {each.address} {'is pinned' if each.pinned else 'has no standby'}. "
                    f"{remedy}, or undo the other gateways first"
                )

    def _drain(self) -> None:
        self._require_movable()
        try:
            drain_and_wait(self._config)
        except GossipsaError as error:
            say(f"warning: {error}")

    def _restart_without_gossipsa(self) -> None:
        """charon stops first: its DELETEs need the addresses, and the daemon then cleans the kernel."""
        ours = self._configuration
        try:
            if self._unit:
                services.stop(self._unit)
            if self._status:
                with suppress(GossipsaError):
                    comes_true(
                        lambda: not (self._unit and status_of(self._config).owned), within_s=_CLEANING_S
                    )
                    ask(self._config, "leave")
            if ours and self._has_systemd:
                disable_daemon()
            if not comes_true(lambda: not is_running(self._config)):
                raise GossipsaError("gossipsa does not stop. Stop it, and run this command again")
            if ours and ours.xfrm:
                release(ours, [each for each in self._held() if not self._stays(each)])
                # While the mesh exists, this host may still get packets for clients that have moved.
                if self._unit and not self._others:
                    remove_guards()
            elif self._starts_keepalived:
                remove_guards()
            if unit := self._backup.record.enabled_charon:
                services.disable(unit)
        finally:
            if self._unit:
                services.restart(self._unit)
                say(f"Restarted {self._unit}.")

    def _left_to_operator(self) -> Iterator[str]:
        if self._restarts and not self._unit:
            yield "restart charon"
        if self._starts_keepalived and not self._has_systemd:
            yield "start keepalived"

    def _forget(self) -> None:
        if self._configuration:
            _delete_membership(self._configuration)
        self._backup.remove(self._config.with_name("shared-pools"))
        self._backup.remove(self._config)
        self._backup.mark_undone()
        self._backup.note(enabled_charon="", owes_test_move=False)


def _delete_membership(configuration: Configuration) -> None:
    """Keys do not go to the backup, which outlives the package."""
    RestartStore(configuration.admin_socket).wipe()
    keys = (configuration.identity_file, configuration.trust_file, configuration.private_key_file)
    for file in (
        *keys,
        key_file(configuration),
        ledger_file.runtime_file(configuration.admin_socket),
        *(configuration.state_directory / each for each in _MESH_STATE),
    ):
        file.unlink(missing_ok=True)
