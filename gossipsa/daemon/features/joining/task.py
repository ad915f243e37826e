"""A gateway is joining if its daemon has started before charon was given the ha plugin's settings."""

from msgspec.structs import replace

from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.backends.strongswan.files.configuration_file import read_settings
from gossipsa.core.model.inputs import FaultsFound, IkeDaemonStarted
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.daemon.finding_codes import Code
from gossipsa.findings import Check, problem
from gossipsa.status import GatewayStatus

_JOINING = problem(
    Check.CHARON,
    "is being set up: no client can fail over to it before charon restarts with gossipsa's settings",
    "let `gossipsa setup` finish there, or run it again",
    code=Code.JOINING,
)


class JoiningTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon = daemon
        self._is_new = not any(name.endswith(".plugins.ha.remote") for name in read_settings())
        self._has_seen_charon = self._has_worked = False

    def follow(self, event: IkeDaemonEvent) -> None:
        if isinstance(event, IkeDaemonStarted):
            self._has_seen_charon = True
            self._has_worked |= not event.obstacle

    def _is_joining(self) -> bool:
        """It ends for good once charon works, and the finding about the earlier charon is gone."""
        if self._has_worked and all(each.code != Code.NO_HA_PLUGIN for each in self._daemon.findings()):
            self._is_new = False
        return self._is_new

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        if self._is_joining() and (self._has_seen_charon or status.ike_daemon_down):
            return replace(status, findings=(*status.findings, _JOINING))
        return status

    def add_faults(self, faults: FaultsFound) -> FaultsFound:
        """Gossip about charon's restart could reach the others before the finding that explains it."""
        return replace(faults, ike_daemon_down=False) if self._is_joining() else faults
