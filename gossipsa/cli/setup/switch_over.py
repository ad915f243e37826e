"""Puts a plan into effect, and returns to a state that serves clients if a step fails.

charon restarts while keepalived still has the addresses, so that its DELETEs reach the clients. keepalived
stops only once charon has proved to work with the new files.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from ipaddress import ip_address

from gossipsa.backends import services
from gossipsa.cli.enrolment.join import wait_for_charon
from gossipsa.cli.setup.backup import Backup
from gossipsa.cli.setup.host_state import disable_daemon, held_groups, release
from gossipsa.cli.setup.keepalived import handover
from gossipsa.cli.setup.mesh import comes_true, is_running, live_gateways, status_of, wait_for_known_gateways
from gossipsa.cli.setup.plan.plan import Plan
from gossipsa.cli.setup.plan.restart import why_restart
from gossipsa.cli.setup.plan.survey import HostSurvey, survey_host
from gossipsa.cli.setup.terminal import despite_hangup, say
from gossipsa.cli.setup.trial_move import GroupMove
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.errors import GossipsaError

_ELSEWHERE = "another gateway has taken the addresses, so keepalived is disabled here"


class SwitchOver:
    """The steps that can interrupt clients, on a host with systemd.

    Args:
        survey: the host before these steps.
        unit: charon's.
    """

    def __init__(
        self, survey: HostSurvey, plan: Plan, planned: Configuration, backup: Backup, unit: str
    ) -> None:
        self._survey, self._planned, self._backup, self._unit = survey, planned, backup, unit
        self._own_file, *self._charon_files = plan.files
        self._replaces = handover.is_replaced(survey, planned)
        self._is_master = self._replaces and handover.is_master(survey, planned)
        self._is_charon_in_doubt = self._has_restarted = self._has_begun_handover = False

    def run(self, *, restarts: bool) -> None:
        """Raises GossipsaError after the return to the earlier state."""
        with self.or_back():
            if not self._replaces:
                self._apply_to_gossipsa()
            self._apply_to_charon(restarts=restarts)
            if self._replaces:
                self._replace_keepalived()
            if self._planned.gateway.addresses.own and services.has_systemd(services.ADDRESSES_UNIT):
                services.enable(services.ADDRESSES_UNIT)

    @contextmanager
    def or_back(self) -> Iterator[None]:
        """Go back if the block fails or is interrupted."""
        with despite_hangup():
            try:
                yield
            except (GossipsaError, OSError, KeyboardInterrupt) as error:
                say("A step failed. Returning to the last state that served clients.")
                try:
                    outcome = self._go_back()
                except (GossipsaError, OSError) as second:
                    outcome = f"The way back failed too, and clients may have no service: {second}"
                raise GossipsaError(
                    f"{str(error) or 'interrupted'}\n  {outcome}. Fix the cause and run this command again, "
                    "or run `gossipsa setup --undo` on each gateway"
                ) from None

    def _apply_to_gossipsa(self) -> None:
        if self._own_file.is_changed:
            self._backup.write([self._own_file])
            services.restart(services.GOSSIPSA_UNITS[1])
            wait_for_known_gateways(load_configuration(self._own_file.file))

    def _apply_to_charon(self, *, restarts: bool) -> None:
        self._is_charon_in_doubt = True
        self._backup.write(self._charon_files)
        if restarts:
            self._has_restarted = True
            if self._replaces and not self._is_master and held_groups(self._planned):
                # These clients must reconnect to the other keepalived, not to this host again.
                services.stop(self._unit)
                self._stop_keepalived()
            if reason := why_restart(self._restart_charon()):
                raise GossipsaError(f"{reason}. See `journalctl -u {self._unit}`")
        elif any(each.is_changed for each in self._charon_files):
            services.reload(self._unit)
            say(f"Reloaded {self._unit}.")
        self._is_charon_in_doubt = False

    def _restart_charon(self) -> HostSurvey:
        assert self._planned.charon is not None
        services.restart(self._unit)
        say(f"Restarted {self._unit}.")
        vici, before = self._planned.charon.vici_path, self._survey.charon
        survey = wait_for_charon(vici)
        if survey.charon is None:
            raise GossipsaError(f"charon does not answer. See `journalctl -u {self._unit}`")
        wanted = before.connections.keys() & survey.files.connections.keys() if before else set()

        def lost(now: HostSurvey) -> list[str]:
            return sorted(wanted.difference(now.charon.connections if now.charon else ()))

        if lost(survey) and not comes_true(lambda: not lost(survey_host(vici))):
            raise GossipsaError(
                f"charon has not loaded {', '.join(lost(survey))}. See `journalctl -u {self._unit}`"
            )
        return survey

    def _stop_keepalived(self) -> None:
        self._has_begun_handover = True
        self._backup.note(
            replaced_keepalived=True, keepalived_was_enabled=self._survey.keepalived.starts_at_boot
        )
        services.disable(handover.UNIT)
        say("Stopped and disabled keepalived.")
        try:
            # Started by configuration management, it would take the addresses without the clients.
            services.mask(handover.UNIT)
        except GossipsaError as error:
            say(f"warning: make sure that nothing starts keepalived again ({error}).")

    def _replace_keepalived(self) -> None:
        if self._is_master:
            # The daemon finds the addresses on the host, and puts them back as keepalived deletes them.
            self._has_begun_handover = True
            self._apply_to_gossipsa()
            self._stop_keepalived()
        else:
            if not self._has_begun_handover:
                self._stop_keepalived()
            self._apply_to_gossipsa()
        # keepalived's scripts may have been what started and stopped charon.
        if services.unit_that_runs((self._unit,)) is None:
            self._restart_charon()
        if services.unit_property(self._unit, "UnitFileState") == "disabled":
            self._backup.note(enabled_charon=self._unit)
            services.enable(self._unit)
            say(f"Enabled {self._unit}: a standby needs a running charon.")
        if self._is_master:
            self._gather()
        if held_groups(self._planned) and handover.has_other_master(self._survey.keepalived):
            raise GossipsaError("keepalived on another host has taken the addresses. Set up that host first")

    def _gather(self) -> None:
        """Make sure that this host has keepalived's groups. Raises GossipsaError."""
        for address in filter(self._survey.keepalived.manages, self._planned.gateway.addresses.named):
            GroupMove(self._planned, str(address)).bring_here()

    def _go_back(self) -> str:
        """Returns the outcome as a sentence. A charon that works keeps its new files and its clients."""
        outcome = "strongSwan keeps running"
        if self._is_charon_in_doubt:
            self._backup.take_back(self._charon_files)
            if self._has_restarted:
                services.forget_failures(self._unit)
                self._restart_charon()
            else:
                services.reload(self._unit)
            outcome = "strongSwan runs with its earlier files"
        if self._has_begun_handover:
            return f"{outcome}, and {self._return_to_keepalived()}"
        if (
            not self._replaces
            and self._own_file.is_changed
            and (self._is_charon_in_doubt or not is_running(self._own_file.file))
        ):
            self._backup.take_back([self._own_file])
            services.restart(services.GOSSIPSA_UNITS[1])
        if self._is_master and self._is_held_by_mesh():
            self._stop_keepalived()
            return f"{outcome}. {_ELSEWHERE.capitalize()}"
        return outcome

    def _return_to_keepalived(self) -> str:
        if self._is_held_by_mesh():
            with suppress(GossipsaError):
                self._gather()
        if self._is_held_by_mesh():
            self._stop_keepalived()
            return _ELSEWHERE
        disable_daemon()
        self._backup.take_back([self._own_file])
        if services.unit_that_runs((handover.UNIT,)) is None:
            release(self._planned, held_groups(self._planned))
        handover.restore(self._survey.keepalived, self._backup)
        return "keepalived is back in place of gossipsa"

    def _is_held_by_mesh(self) -> bool:
        """True if gossipsa on another gateway has one of keepalived's addresses."""
        try:
            status = status_of(self._own_file.file)
        except GossipsaError:
            return handover.would_collide(self._survey.keepalived)
        live = live_gateways(status)
        return any(
            each.holder in live and self._survey.keepalived.manages(ip_address(each.address))
            for each in status.addresses
        )
