"""The commands by which gateways become members of a mesh, and stay it."""

from __future__ import annotations

from gossipsa.cli.command import Command

ENROLMENT_COMMANDS = (
    Command("init", "init:add_init", "Configure this gateway, and print its request to join a mesh."),
    Command("join", "join:add_join", "Join a mesh with the token that its authority printed."),
    Command("renew", "renew:add_renew", "Hand renewed identities to the running daemon, and so to the mesh."),
    Command("doctor", "doctor:add_doctor", "Say what is wrong here and in the mesh, with cause and remedy."),
    Command(
        "authority",
        "authority_commands:add_authority_commands",
        "Issue and revoke identities, and change authorities.",
    ),
)
