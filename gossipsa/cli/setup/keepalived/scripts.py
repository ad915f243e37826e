"""Translates keepalived's notify scripts into `[[notify]]` tables."""

import pwd
import re
import shlex
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from gossipsa.cli.setup.keepalived.groups import VrrpGroup
from gossipsa.cli.setup.keepalived.keywords import Losses
from gossipsa.config_files.input_files import file_bytes
from gossipsa.daemon.doctor.keepalived_conf import Statement

_KEYWORDS = ("notify", "notify_master", "notify_backup", "notify_fault", "notify_stop")
_STRONGSWAN = re.compile(r"(?i)ipsec|strongswan|swanctl|charon")
_ONLY_CONTROL = re.compile(
    r"(\S*/)?(systemctl (re)?(start|stop) (strongswan[\w.-]*|ipsec(\.service)?)|ipsec (re)?(start|stop))"
)
"""A command without a script, of which nothing else could be lost."""


def notify_tables(root: Statement, vrrp: VrrpGroup, losses: Losses) -> Iterator[dict[str, Any]]:
    for source in vrrp.sources:
        for line in source.named(*_KEYWORDS):
            if command := _command(line, losses):
                table: dict[str, Any] = {"command": command, "address": str(vrrp.group.address)}
                if line.keyword != "notify":
                    table["on"] = line.keyword.removeprefix("notify_")
                elif source.keyword == "vrrp_sync_group":
                    table |= {"type": "GROUP", "name": source.name, "priority": 0}
                else:
                    priority = source.value("priority")
                    number = int(priority) if priority.isdecimal() else 100
                    table |= {"type": "INSTANCE", "name": source.name, "priority": number}
                yield table | dict(zip(("user", "group"), line.words[2:] or _account(root), strict=False))


def _command(line: Statement, losses: Losses) -> list[str] | None:
    """The program and its arguments; None if gossipsa must not run it."""
    try:
        name, *arguments = shlex.split(line.name)
    except ValueError:
        losses.refuse(line.keyword, line, "its command is empty, or has an unclosed quote")
        return None
    if (program := shutil.which(name)) is None:
        losses.warnings.append(f"keepalived's {line.keyword} {name} is not copied: it is not executable.")
        return None
    if _ONLY_CONTROL.fullmatch(line.name):
        losses.warnings.append(
            f"keepalived's {line.keyword} {name} is not copied: it starts or stops strongSwan. charon now "
            "runs on all gateways, and the holder starts tunnels that have a start action."
        )
        return None
    if place := next(_mentions([program, *arguments]), None):
        losses.refuse(
            line.keyword,
            line,
            f"{place} mentions strongSwan. Starting or stopping charon or its tunnels would end the "
            "sessions that have just moved. To keep the rest of the script, delete what concerns strongSwan",
        )
        return None
    return [str(Path(program).absolute()), *arguments]


def _mentions(command: list[str]) -> Iterator[str]:
    """Where a command or its scripts name strongSwan. Only the operator can tell what a script does there."""
    for file in (Path(word) for each in command for word in (each, *each.split())):
        for number, text in enumerate(_script_text(file).splitlines(), start=1):
            if _STRONGSWAN.search(text) and not text.lstrip().startswith("#"):
                yield f"{file}:{number}"
    if any(_STRONGSWAN.search(Path(word).name) for each in command for word in each.split()):
        yield "its command"


def _script_text(file: Path) -> str:
    with suppress(OSError, ValueError):
        if file.is_absolute() and file.is_file() and b"\0" not in (data := file_bytes(file)):
            return data.decode(errors="replace")
    return ""


def _account(root: Statement) -> list[str]:
    """The user and group of scripts that name none; empty for root."""
    for line in root.inside("global_defs"):
        if line.keyword == "script_user":
            return line.words[1:]
    try:
        return [pwd.getpwnam("keepalived_script").pw_name]
    except KeyError:
        return []
