"""Reloads the configuration, the trust list and the mesh identity, as far as that needs no restart."""

import dataclasses
import logging
import time
from collections import defaultdict
from collections.abc import Awaitable, Callable, Iterator
from operator import attrgetter, itemgetter

import msgspec
import trio

from gossipsa.config_files.config_table import settings_fields
from gossipsa.config_files.setting_checks import key_of_field
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import AddressesFound, IdentitiesGiven, Input, TrustListGiven
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.daemon.config import Configuration, load_configuration
from gossipsa.daemon.events.appended_file import AppendedFile
from gossipsa.daemon.events.event_log import EventLog, level_number, open_events_file
from gossipsa.daemon.settings.declaration import Key, Table, declared, reloadable
from gossipsa.errors import GossipsaError
from gossipsa.wire.codec import encode
from gossipsa.wire.keyring import Keyring

_NAMED_MAX = 4
"""How many changed keys of one table are named. A changed profile changes many."""


class Reloader:
    """Applies a reload. If any file is invalid, nothing changes.

    Args:
        configuration: the configuration at startup.
        tell: passes an input to the core; may block.
    """

    def __init__(
        self,
        configuration: Configuration,
        *,
        keyring: Keyring,
        log: EventLog,
        tell: Callable[[Input], Awaitable[None]],
    ) -> None:
        self.configuration = configuration
        """The configuration in effect."""
        self._keyring = keyring
        self._log = log
        self._tell = tell
        self._reloaded = trio.Event()

    async def reload(self) -> None:
        """Reload, and report what was applied, what needs a restart, or why the reload was refused."""
        try:
            wanted, shown, events_file = await trio.to_thread.run_sync(self._read)
        except GossipsaError as error:
            self._log.report(Report(event="reload-refused", detail=f"{error}; nothing was changed"))
            return
        self._log.follow(wanted.log, events_file)
        logging.getLogger().setLevel(level_number(wanted.log))
        before, self.configuration = self.configuration, self._with_reloadable(wanted)
        self._reloaded.set()
        self._reloaded = trio.Event()
        changes = list(changed_settings(before, self.configuration))
        waiting = list(changed_settings(self.configuration, wanted))
        if "ike.addresses" in changes:
            gateway = wanted.gateway
            await self._tell(
                AddressesFound(addresses=gateway.ike_addresses, translated=gateway.translated_ike_addresses)
            )
        if self._keyring.trust.accepts(shown.trust):
            await self._tell(TrustListGiven(trust_list=encode(shown.trust)))
            changes.append(f"trust list version {shown.trust.version}")
        elif shown.trust.version > self._keyring.trust.version:
            waiting.append("a trust list that is not a valid successor of the current one")
        if shown.own.renews(self._keyring.own):
            await self._tell(IdentitiesGiven(identities=(shown.identity,)))
            changes.append("a renewed mesh identity")
        elif shown.own != self._keyring.own and not self._keyring.own.renews(shown.own):
            waiting.append("a different mesh identity")
        self._log.report(Report(event="reloaded", detail=", ".join(changes) or "no changes"))
        if waiting:
            self._log.report(
                Report(
                    event="restart-needed", detail=f"run `gossipsa restart` to apply: {', '.join(waiting)}"
                )
            )

    async def wait(self) -> None:
        """Return after the next reload."""
        await self._reloaded.wait()

    def _read(self) -> tuple[Configuration, Keyring, AppendedFile | None]:
        """Read the configuration and keys, and open the events file. Raises GossipsaError."""
        running = self.configuration
        wanted = load_configuration(running.file)
        if running.finds_ike_addresses and wanted.finds_ike_addresses:
            # Detected addresses are not a setting: `AddressWatch` follows their changes.
            gateway = _with_ike_addresses(wanted.gateway, of=running.gateway)
            wanted = dataclasses.replace(wanted, gateway=gateway)
        shown = wanted.keyring(unix_s=int(time.time()))
        return wanted, shown, open_events_file(wanted.log)

    def _with_reloadable(self, wanted: Configuration) -> Configuration:
        """The running configuration, with the reloadable settings from `wanted`."""
        running = self.configuration
        gateway, public = running.gateway, running.public_ike_addresses
        if not (running.finds_ike_addresses or wanted.finds_ike_addresses):
            gateway, public = _with_ike_addresses(gateway, of=wanted.gateway), wanted.public_ike_addresses
        return dataclasses.replace(
            running,
            gateway=msgspec.structs.replace(gateway, seeds=wanted.gateway.seeds),
            public_ike_addresses=public,
            **reloadable(wanted),
        )


def _with_ike_addresses(settings: GatewaySettings, *, of: GatewaySettings) -> GatewaySettings:
    return msgspec.structs.replace(
        settings, ike_addresses=of.ike_addresses, translated_ike_addresses=of.translated_ike_addresses
    )


def changed_settings(before: Configuration, after: Configuration) -> tuple[str, ...]:
    """Dotted keys whose values differ, or the name of a table if many in it do."""
    tables: defaultdict[str, dict[str, None]] = defaultdict(dict)
    for attribute, setting in sorted(declared(Configuration), key=itemgetter(0)):
        value_in = attrgetter(attribute)
        if isinstance(setting, Table) and setting.repeated:
            if value_in(before) != value_in(after):
                tables[setting.table][f"[[{setting.table}]]"] = None
            continue
        for key in _differences(setting, value_in(before), value_in(after)):
            tables[setting.table][f"{setting.table}.{key}"] = None
    return tuple(
        name
        for table, keys in tables.items()
        for name in (keys if len(keys) <= _NAMED_MAX else (f"[{table}]",))
    )


def _differences(setting: Key | Table, before: object, after: object) -> Iterator[str]:
    if before == after:
        return
    if isinstance(setting, Key):
        yield setting.name
    elif before is None or after is None:
        yield setting.chosen_by
    else:
        for name in sorted(settings_fields(before).difference(setting.without)):
            if getattr(before, name) != getattr(after, name):
                yield key_of_field(name)
