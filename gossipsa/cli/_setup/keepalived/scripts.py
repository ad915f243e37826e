"""Translates keepalived's notify scripts into `[[notify]]` tables."""

from __future__ import annotations

import pwd
import re
import shlex
import shutil
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from gossipsa._input.input_files import file_bytes
from gossipsa.cli._setup.keepalived.groups import VrrpGroup
from gossipsa.cli._setup.keepalived.keywords import Losses
from gossipsa.daemon.doctor._keepalived_conf import Statement

_KEYWORDS = ("notify", "notify_master", "notify_backup", "notify_fault", "notify_stop")
_STRONGSWAN = re.compile(r"(?i)\b(ipsec|strongswan(-\w+)?|swanctl|charon(-systemd)?)(\.service)?(?![\w./-])")
_CONTROL = re.compile(r"\b((re)?start|stop|p?kill(all)?|up|down|initiate|terminate)\b| -[it]\b")
_STRUCTURE = re.compile(r"^\s*(case\s.*?\sin\b|[^\s()]+\s*\)|then\b|else\b|(el)?if\b|\s)*")
_IDLE = re.compile(
    r"""$|(\S*/)?(logger|sleep|exit|esac|fi|set|true|test)\b|\[|\w+=\S*$|["']?[A-Z]+["']?$"""
    r"|(\S*/)?echo\b[^>]*(>>.*|>&2)?$"
)
"""A shell command that changes nothing but a log."""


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
    steps = _steps(line.name)
    if not any(map(_controls_strongswan, steps)):
        steps = [step for each in (program, *arguments[:1]) for step in _steps(_script_text(Path(each)))]
    if not any(map(_controls_strongswan, steps)):
        return [str(Path(program).absolute()), *arguments]
    if all(map(_STRONGSWAN.search, steps)):
        losses.warnings.append(
            f"keepalived's {line.keyword} {name} is not copied: it starts or stops strongSwan or tunnels. "
            "charon now runs on all gateways, and the holder starts tunnels that have a start action."
        )
    else:
        losses.refuse(
            line.keyword,
            line,
            f"{name} starts or stops strongSwan or its tunnels, which would end the sessions that have just "
            "moved, but does other things too. Delete its lines for strongSwan",
        )
    return None


def _controls_strongswan(step: str) -> bool:
    return bool(_STRONGSWAN.search(step) and _CONTROL.search(step))


def _steps(script: str) -> list[str]:
    """The commands of a shell script that may have an effect. This is a guess, not a parser."""
    pieces = re.split(r"[\n;|]|&&", re.sub(r"(?m)(^|\s)#.*", "", script))
    return [step for each in pieces if not _IDLE.match(step := _STRUCTURE.sub("", each).strip())]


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
