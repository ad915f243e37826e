"""Runs commands as an operator types them."""

from pathlib import Path

import pytest

from gossipsa.cli.commands import main


class Operator:
    """Types commands on the authority's machine and on gateways."""

    def __init__(self, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.directory = directory
        self._capsys = capsys
        self.authority = ("--key", str(directory / "authority.key"), "--trust", str(directory / "trust"))
        self.printed = self.said = ""

    def type(self, *arguments: str | Path) -> int:
        status = main([str(argument) for argument in arguments])
        output = self._capsys.readouterr()
        self.printed, self.said = output.out.strip(), output.err
        return status

    def config(self, name: str) -> Path:
        return self.directory / name / "gossipsa.toml"

    def init(self, name: str, *arguments: str) -> str:
        """Returns the request."""
        vici = ("--vici", str(self.directory / "none"))
        given = ("--config", self.config(name), "--name", name, *vici, *arguments)
        assert self.type("init", *given) == 0, self.said
        return self.printed

    def admit(self, request: str, *arguments: str) -> str:
        """Returns the token."""
        assert self.type("authority", "admit", *self.authority, *arguments, request) == 0, self.said
        return self.printed

    def join(self, name: str, token: str) -> int:
        return self.type("join", "--no-start", "--config", self.config(name), token)
