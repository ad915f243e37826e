"""Plans, shows and writes strongSwan's files and systemd's drop-ins for `gossipsa setup --undo`."""

import re
from collections.abc import Iterator
from pathlib import Path

from gossipsa.backends import services
from gossipsa.backends.strongswan.files.configuration_file import find_file, read_settings
from gossipsa.backends.strongswan.files.pool_listing import HA_POOLS
from gossipsa.cli.setup.backup import Backup
from gossipsa.cli.setup.plan.charon_plan import own_file
from gossipsa.cli.setup.plan.plan import FilePlan, read_if_present
from gossipsa.cli.setup.plan.survey import HostSurvey
from gossipsa.cli.setup.pools import stored_shared_pools
from gossipsa.cli.setup.precautions import own_drop_ins, remove_drop_in
from gossipsa.cli.setup.reversal import difference, reverse
from gossipsa.cli.setup.strongswan_edits import ATTR
from gossipsa.config_files.input_files import path_exists
from gossipsa.daemon.config import Configuration
from gossipsa.errors import ConfigurationError

_SHOWN_MAX = 60


class UndoFiles:
    """Raises ConfigurationError if a connection would be left without its pool."""

    def __init__(
        self, survey: HostSurvey, config: Path, configuration: Configuration | None, backup: Backup
    ) -> None:
        self._backup = backup
        own = own_file(find_file())
        self._removed = [each for each in (Path(f"{own}.disabled"), own) if path_exists(each)]
        self._settings = {key: value for each in self._removed for key, value in read_settings(each).items()}
        pools = self._below(HA_POOLS) | {
            name: str(each) for name, each in stored_shared_pools(config).items()
        }
        ours = {*pools, *map(str, configuration.gateway.addresses.named if configuration else ())}
        self._edits = backup.edits()
        self.drop_ins = own_drop_ins()
        whole = {each.resolve() for each in (own, config, *self.drop_ins)}
        self._plans = [
            FilePlan(file=file, old=text, new=reverse(edits, text, ours), keeps_format=True)
            for file, edits in self._edits.items()
            if file not in whole and (text := read_if_present(file)) is not None
        ]
        self.concern_charon = bool(self._removed) or any(each.is_changed for each in self._plans)
        for name, network in pools.items():
            self._require_pool(survey, name, network)

    def describe(self) -> Iterator[str]:
        for file in (*self._removed, *self.drop_ins):
            yield f"Move {file} to the backup."
        for each in self._plans:
            first = self._edits[each.file][0]
            if each.is_changed:
                yield f"Reverse setup's edits of {each.file}:"
                yield from _shown(each.old or "", each.new)
            if each.new != first.before:
                yield f"{each.file} was edited since, and keeps these differences to {first.copy}:"
                yield from _shown(first.before, each.new)

    def apply(self) -> None:
        """Raises GossipsaError."""
        self._backup.write(self._plans)
        for file in self._removed:
            self._backup.remove(file)
        for file in self.drop_ins:
            remove_drop_in(file, self._backup)
        if services.has_systemd(services.GOSSIPSA_UNITS[0]):
            services.reload_units()

    def _below(self, prefix: str) -> dict[str, str]:
        return {
            key.removeprefix(prefix): value for key, value in self._settings.items() if key.startswith(prefix)
        }

    def _require_pool(self, survey: HostSurvey, name: str, network: str) -> None:
        users = [each for each in survey.files.connections.values() if name in each.pools]
        trace = re.compile(rf"(# Pool |%){re.escape(name)}(?![\w-])")
        returns = any(
            len(trace.findall(each.new)) < len(trace.findall(each.old or "")) for each in self._plans
        )
        if users and not returns and ("pools", name, "addrs") not in survey.files.swanctl.values:
            lines = [
                f"addrs = {network}",
                *(f"{key} = {value}" for key, value in self._below(ATTR).items() if key != "load"),
            ]
            pool = "".join(f"\n      {each}" for each in lines)
            remedy = (
                f"replace %{name} by {network}"
                if users[0].conn
                else f"add:\n  pools {{\n    {name} {{{pool}\n    }}\n  }}"
            )
            raise ConfigurationError(
                f"nothing was undone: connection {users[0].name} would lose pool {name}, which no backup can "
                f"restore. Edit {users[0].file} without reloading it, and run this command again. "
                f"There, {remedy}"
            )


def _shown(old: str, new: str) -> list[str]:
    lines = difference(old, new) or ["(only secrets)"]
    more = [f"... and {len(lines) - _SHOWN_MAX} more lines"] if len(lines) > _SHOWN_MAX else []
    return [f"  {each.expandtabs()}" for each in (*lines[:_SHOWN_MAX], *more)]
