"""Decides which programs of `[[notify]]` are due, and runs them one after the other."""

import grp
import os
import pwd
import signal
import subprocess
import sys
from ipaddress import ip_address
from typing import Annotated, Any

import msgspec

from gossipsa.backends.journal import JournalPriorities
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.features.notify.settings import ANY, NotifyProgram
from gossipsa.identifiers import IpAddress
from gossipsa.plain_text import plain

_Address = Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f.:]{2,45}\Z")]
"""It can become an argument, so it has no IPv6 zone, which may be any text."""


class AddressStates(msgspec.Struct, frozen=True):
    """One line of `watch-addresses`."""

    held: list[_Address]
    others: list[_Address]
    faulty: bool


class Programs:
    """Remembers the last state of each program and group, so that only changes run a program."""

    def __init__(self) -> None:
        self._states: dict[tuple[NotifyProgram, IpAddress], str] = {}

    def update(self, configuration: Configuration, states: AddressStates) -> None:
        settings = configuration.gateway.addresses
        held = [ip_address(each) for each in states.held]
        known = (*map(ip_address, states.others), *held, *(address for _, address in self._states))
        idle = "fault" if states.faulty else "backup"
        self._enter(
            {
                (program, address): "master" if address in held else idle
                for program in sorted(configuration.notify, key=lambda each: each.on == ANY)
                for address in (settings.members(program.address)[:1] if program.address else known)
                if settings.can_hold(address)
            }
        )

    def stop(self, *, keeps_addresses: bool) -> None:
        """The daemon has stopped. Unless the host is shutting down, it goes on serving what it holds."""
        kept = {key: state for key, state in self._states.items() if keeps_addresses and state == "master"}
        self._enter(dict.fromkeys(self._states, "stop") | kept)

    def _enter(self, states: dict[tuple[NotifyProgram, IpAddress], str]) -> None:
        before, self._states = self._states, states
        for (program, address), state in states.items():
            if before.get((program, address)) != state and program.on in (ANY, state):
                fault = _run(program, address, state.upper())
                outcome = f"failed: {fault}" if fault else "ran"
                log(f"{address} is {state.upper()}: {program.command[0]} {outcome}", is_warning=bool(fault))


def log(text: str, *, is_warning: bool) -> None:
    line = JournalPriorities(sys.stderr).mark("warning" if is_warning else "info", plain(text))
    print(line, file=sys.stderr, flush=True)


def credentials(program: NotifyProgram) -> dict[str, Any]:
    """The arguments of `Popen` for the program's user and group. Raises KeyError if one does not exist."""
    user = pwd.getpwnam(program.user) if program.user else pwd.getpwuid(os.geteuid())
    group = grp.getgrnam(program.group).gr_gid if program.group else user.pw_gid
    environment = {**os.environ, "HOME": user.pw_dir, "USER": user.pw_name, "LOGNAME": user.pw_name}
    if (user.pw_uid, group) == (os.geteuid(), os.getegid()):
        return {"env": environment}
    return {"env": environment, "user": user.pw_uid, "group": group, "extra_groups": [group]}


def _run(program: NotifyProgram, address: IpAddress, state: str) -> str:
    """Returns why the program failed; empty if it did not. What it starts in the background keeps running."""
    command = list(program.command)
    if program.on == ANY:
        command += [program.type, program.name or str(address), state, str(program.priority)]
    try:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, cwd="/", start_new_session=True, **credentials(program)
        )
    except KeyError:
        return "its user or group does not exist"
    except (OSError, ValueError) as error:
        return str(error)
    try:
        return f"exit status {status}" if (status := process.wait(program.timeout_s)) else ""
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        return f"killed after {program.timeout_s:g} s (`timeout_ms`)"
