"""Checks that the programs exist which run only when an address or a client arrives."""

import re
from collections.abc import Iterator

from gossipsa.backends.programs import why_not_runnable
from gossipsa.backends.strongswan.files.charon_configuration import CharonConfiguration
from gossipsa.daemon.config import Configuration
from gossipsa.findings import Check, Finding, named, problem

_PROGRAM = re.compile(r"(?!/(?:home|tmp|var/tmp|run/user)/)/[\w./+-]+(?=\s|$)")
"""A shell command's first word, if that is a plain path. `swanctl_checks` reports hidden directories."""


def check_address_command(configuration: Configuration) -> Iterator[Finding]:
    method = configuration.address_backend
    if method.by == "command" and method.command and (fault := why_not_runnable(method.command[0])):
        yield problem(
            Check.ADDRESSES,
            f"this gateway cannot take a service address, because {method.command[0]} would not run: {fault}",
            "install the program, or correct `[addresses] command`",
        )


def check_updown_scripts(charon: CharonConfiguration) -> Iterator[Finding]:
    users: dict[str, list[str]] = {}
    for name, connection in charon.connections.items():
        for child, settings in connection.children.items():
            if program := _PROGRAM.match(settings.updown.strip()):
                users.setdefault(program[0], []).append(f"{name}/{child}")
    for file, children in users.items():
        if fault := why_not_runnable(file):
            yield problem(
                Check.CONNECTIONS,
                f"{named(children)}: the updown script {file} would not run: {fault}",
                "install the script on every gateway, or correct `updown` (`leftupdown`)",
            )
