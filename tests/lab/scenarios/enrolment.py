"""Gateways that nobody configured for gossipsa join a mesh by its own commands, and take clients over."""

import contextlib
import io
import json
import os
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from unittest import mock

from gossipsa.cli.commands import main
from tests.lab import laboratory, topology
from tests.lab.laboratory import Laboratory

_CLIENTS = 2
_MOVE_TIMEOUT_S = 30.0


def mesh_enrolled(results: Path) -> dict[str, Any]:
    """`init`, `authority admit` and `join` on each gateway, beside a charon that runs; then one dies."""
    commands = _Commands()
    with (
        mock.patch.object(laboratory, "write_configurations", commands.enrol),
        Laboratory(results, clients=_CLIENTS, has_ha_pools=True) as lab,
    ):
        lab.start_gateways()
        started_s = time.monotonic()
        lab.start_gossipsa()
        together_s = time.monotonic() - started_s
        lab.wait_for_ha_pools()
        lab.connect_bystanders()
        lab.connect_clients()
        lab.wait_replicated(copies=2)
        doctor = commands.examine("b", lab.scratch)
        before = lab.client_statuses()
        lab.power_cut("a")
        return {
            "found": commands.found,
            "seconds_by_gateway": commands.took_s,
            "seconds_together": round(together_s, 1),
            "doctor": doctor,
            "all_moved": lab.wait_until_moved(before, away_from="a", timeout_s=_MOVE_TIMEOUT_S),
        }


class _Commands:
    """Types the commands of the manual, each on the gateway where it belongs."""

    def __init__(self) -> None:
        self.found: dict[str, str] = {}
        """What `init` said, by gateway."""
        self.took_s: dict[str, float] = {}
        self._environment: dict[str, str] = {}

    def enrol(self, scratch: Path, *, takeover: Mapping[str, int], **_: object) -> dict[str, Path]:
        """Stands in for the configurations that the lab writes."""
        authority = ("--key", scratch / "authority.key", "--trust", scratch / "trust")
        self._type(None, "authority", "init", *authority, "--mesh", "lab", "--no-passphrase")
        written = {}
        for gateway in topology.GATEWAYS:
            started_s = time.monotonic()
            charon = scratch / f"charon-{gateway.name}"
            self._environment = {"STRONGSWAN_CONF": str(charon / "strongswan.conf")}
            config = scratch / f"gossipsa-{gateway.name}" / "gossipsa.toml"
            given = ("--config", config, "--name", gateway.name, "--vici", charon / "run/charon.vici")
            request, self.found[gateway.name] = self._type(gateway.name, "init", *given)
            token, _said = self._type(None, "authority", "admit", *authority, request)
            self._type(gateway.name, "join", "--no-start", "--config", config, token)
            self.took_s[gateway.name] = round(time.monotonic() - started_s, 1)
            settings = "".join(f"{key} = {value}\n" for key, value in takeover.items())
            with config.open("a") as opened:
                opened.write(f'\n[log]\nformat = "json"\n\n[takeover]\n{settings}')
            written[gateway.name] = config
        return written

    def examine(self, name: str, scratch: Path) -> dict[str, Any]:
        """The output of `gossipsa doctor --json` on a gateway."""
        config = scratch / f"gossipsa-{name}" / "gossipsa.toml"
        self._environment = {"STRONGSWAN_CONF": str(scratch / f"charon-{name}" / "strongswan.conf")}
        printed, _said = self._type(name, "doctor", "--json", "--config", config, may_fail=True)
        diagnosis: dict[str, Any] = json.loads(printed)
        return diagnosis

    def _type(self, host: str | None, *arguments: str | Path, may_fail: bool = False) -> tuple[str, str]:
        """Returns what was printed, and what was said beside it. Without a host, it is typed elsewhere."""
        if host is None:
            # A Python that starts takes seconds here.
            printed, said = io.StringIO(), io.StringIO()
            with contextlib.redirect_stdout(printed), contextlib.redirect_stderr(said):
                status = main([str(argument) for argument in arguments])
            if status:
                raise RuntimeError(f"{arguments}: {said.getvalue()}")
            return printed.getvalue().strip(), said.getvalue()
        done = subprocess.run(
            ["ip", "netns", "exec", host, sys.executable, "-m", "gossipsa", *map(str, arguments)],
            env={**os.environ, **self._environment},
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode and not may_fail:
            raise RuntimeError(f"{arguments}: {done.stderr}")
        return done.stdout.strip(), done.stderr
