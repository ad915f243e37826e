"""Checks that the programs of `[[notify]]` would run."""

import os
import stat
from collections.abc import Iterator

from gossipsa.backends import services
from gossipsa.backends.programs import why_not_runnable
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.features.notify.programs import credentials
from gossipsa.daemon.features.notify.settings import NotifyProgram
from gossipsa.daemon.finding_codes import Code
from gossipsa.findings import Check, Finding, problem, warning

REMEDY = "install the program, or correct its `[[notify]]` and reload gossipsa"
_UNIT = "gossipsa-notify.service"
_HIDDEN = ("/home/", "/tmp/", "/var/tmp/", "/run/user/")
"""The daemon's sandbox hides these directories, which the runner sees."""


def broken_programs(configuration: Configuration, *, is_sandboxed: bool = True) -> Iterator[Finding]:
    """The programs that cannot be started. Blocks."""
    for program in configuration.notify:
        if fault := _fault(program, is_visible=not (is_sandboxed and _is_hidden(program))):
            yield problem(
                Check.ADDRESSES,
                f"{program.command[0]} would not run: {fault}",
                REMEDY,
                code=Code.NOTIFY_PROGRAM,
            )


def _is_hidden(program: NotifyProgram) -> bool:
    file = program.command[0]
    return not os.path.exists(file) and os.path.realpath(file).startswith(_HIDDEN)


def _fault(program: NotifyProgram, *, is_visible: bool) -> str:
    try:
        runs_as = credentials(program)
    except KeyError:
        return "its user or group does not exist"
    if not is_visible:
        return ""
    if (fault := why_not_runnable(program.command[0])) or not runs_as.get("user"):
        return fault
    try:
        file = os.stat(program.command[0])
    except OSError as error:
        return str(error.strerror)
    is_owner, is_in_group = file.st_uid == runs_as["user"], file.st_gid == runs_as["group"]
    bit = stat.S_IXUSR if is_owner else stat.S_IXGRP if is_in_group else stat.S_IXOTH
    return "" if file.st_mode & bit else f"its mode does not let {program.user} execute it"


def check_programs(configuration: Configuration) -> Iterator[Finding]:
    yield from broken_programs(configuration)
    for program in configuration.notify:
        file = program.command[0]
        if program.address and not configuration.gateway.addresses.can_hold(program.address):
            cause = f"{file} would not run: this gateway never holds {program.address}"
            yield warning(Check.CONFIGURATION, cause, "correct its `[[notify]]`")
        if _is_hidden(program):
            cause = f"{file} is missing, or in a directory that gossipsa.service hides"
            yield warning(Check.CONFIGURATION, cause, "`gossipsa check` tells which. Move it to /usr/local")
    own = services.GOSSIPSA_UNITS[1]
    if services.has_systemd(own) and services.unit_that_runs((_UNIT, own)) == own:
        yield warning(
            Check.CONFIGURATION,
            f"{_UNIT} is not running, so no program of `[[notify]]` runs",
            f"run `systemctl start {_UNIT}`",
        )
