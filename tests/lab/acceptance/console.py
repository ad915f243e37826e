"""Carries out the steps of the manual as an operator would, and keeps a transcript."""

import contextlib
import io
import re
import shlex
import subprocess
import time
from collections.abc import Iterable, Mapping
from pathlib import Path

from gossipsa.cli.commands import main
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.manual import Command, Edit, File, Step

WORKSTATION = ("authority", "workstation")
"""The prompts of the operator's own machine."""
_PASTED = re.compile(r"(gossipsa-(?:request|token|setup|authority-key)):[A-Za-z0-9+/=]+")
_SCP = re.compile(r"scp (.+) root@([a-z]+):(/\S+)")
_STARTED_S = time.monotonic()


def say(text: str) -> None:
    print(f"[{time.monotonic() - _STARTED_S:6.1f}] {text}", flush=True)


class Operator:
    """Has a root shell on each host, and a workstation with the authority's key."""

    def __init__(self, hosts: Mapping[str, Gateway], *, scratch: Path) -> None:
        self.hosts = dict(hosts)
        self.workstation = scratch / WORKSTATION[0]
        self.workstation.mkdir()
        self._clipboard: dict[str, str] = {}

    def follow(self, steps: Iterable[Step]) -> None:
        """Raises RuntimeError at the first command that fails."""
        for step in steps:
            match step:
                case File(host, path, text):
                    self.hosts[host].write(path, text)
                case Edit(host, path):
                    file = self.hosts[host].path(path)
                    file.write_text(step.apply(file.read_text()))
                case Command(host, text):
                    if self.type(host, text).returncode:
                        raise RuntimeError(f"{host}: `{text}` failed")

    def type(self, host: str, command: str) -> subprocess.CompletedProcess[str]:
        """Type a command, pasting the last request, token or secret in place of its `...`."""
        say(f"{host}# {command}")
        for kind, text in self._clipboard.items():
            command = command.replace(f"{kind}:...", text)
        if host in WORKSTATION and host not in self.hosts:
            done = self._at_workstation(command)
        elif "gossipsa setup" in command:
            done = self.hosts[host].converse(
                shlex.join(["script", "-qec", command, "/dev/null"]), self._answer
            )
        else:
            done = self.hosts[host].run(command, typed="y\n")
        self._clipboard.update((found[1], found[0]) for found in _PASTED.finditer(done.stdout))
        output = _PASTED.sub(r"\1:...", done.stderr + done.stdout)
        if done.returncode:
            output += f"exit status {done.returncode}\n"
        print("".join(f"         {line}\n" for line in output.splitlines()), end="", flush=True)
        return done

    def _answer(self, prompt: str) -> str:
        """Agree to every question of `setup`, and paste the recovery key when it asks for that."""
        if prompt.endswith("[y/N] "):
            return "y\n"
        if re.fullmatch(r"Recovery key.*: ", prompt):
            return f"{self._clipboard['gossipsa-authority-key']}\n"
        return ""

    def _at_workstation(self, command: str) -> subprocess.CompletedProcess[str]:
        """The workstation runs gossipsa from the checkout, and has no terminal for a passphrase."""
        if not command.startswith("gossipsa "):
            return self._in_shell(command)
        arguments = shlex.split(command)[1:]
        if arguments[:2] == ["authority", "init"]:
            arguments.append("--no-passphrase")
        out, err = io.StringIO(), io.StringIO()
        with (
            contextlib.chdir(self.workstation),
            contextlib.redirect_stdout(out),
            contextlib.redirect_stderr(err),
        ):
            status = main(arguments)
        return subprocess.CompletedProcess(command, status or 0, out.getvalue(), err.getvalue())

    def _in_shell(self, command: str) -> subprocess.CompletedProcess[str]:
        """The hosts run no SSH server, so `scp` becomes a copy to the host's disk."""
        if copy := _SCP.fullmatch(command):
            sources, host, path = copy.groups()
            command = f"cp {sources} {self.hosts[host].path(path)}"
        return subprocess.run(
            ["sh", "-c", command], cwd=self.workstation, capture_output=True, text=True, check=False
        )
