"""The commands that enrol gateways in a mesh, kept for programs that import them. See `COMMANDS`."""

from __future__ import annotations

from gossipsa.cli.commands import COMMANDS

ENROLMENT_COMMANDS = tuple(
    command for command in COMMANDS if command.name in ("init", "join", "renew", "doctor", "authority")
)
