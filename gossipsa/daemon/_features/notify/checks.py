"""Checks that the programs of `[[notify]]` would run."""

from __future__ import annotations

import shutil
from collections.abc import Iterator

from gossipsa.backends import services
from gossipsa.daemon._features.notify.programs import credentials
from gossipsa.daemon.config import Configuration
from gossipsa.examination import Check, Finding, warning

_UNIT = "gossipsa-notify.service"
_HIDDEN = ("/home/", "/tmp/", "/var/tmp/", "/run/user/")
"""The daemon's sandbox hides these directories, which the runner sees."""


def check_programs(configuration: Configuration) -> Iterator[Finding]:
    for program in configuration.notify:
        file, faults = program.command[0], []
        if not file.startswith(_HIDDEN) and shutil.which(file) is None:
            faults.append("it is missing or not executable")
        if program.address and not configuration.gateway.addresses.can_hold(program.address):
            faults.append(f"this gateway never holds {program.address}")
        try:
            credentials(program)
        except KeyError:
            faults.append("its user or group does not exist")
        for fault in faults:
            yield warning(Check.CONFIGURATION, f"{file} would not run: {fault}", "correct its `[[notify]]`")
    own = services.GOSSIPSA_UNITS[1]
    if services.has_systemd(own) and services.unit_that_runs((_UNIT, own)) == own:
        yield warning(
            Check.CONFIGURATION,
            f"{_UNIT} is not running, so no program of `[[notify]]` runs",
            f"run `systemctl start {_UNIT}`",
        )
