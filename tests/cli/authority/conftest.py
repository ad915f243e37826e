"""An authority in a temporary directory."""

from pathlib import Path

import pytest

from gossipsa.cli.commands import main
from gossipsa.key_files import read_trust_list
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import MeshIdentity, decode_identity, make_request
from gossipsa.wire.text_form import TextKind, from_text, to_text
from gossipsa.wire.trust import Refusal, TrustList
from tests.authorities import keys_of


class Operator:
    """A directory with an authority, and what its commands print."""

    def __init__(self, directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
        self.key, self.trust_file = directory / "authority.key", directory / "trust"
        self._capsys = capsys
        self.error = ""

    def type(self, command: str, *arguments: str, key: Path | None = None) -> int:
        files: tuple[str, ...] = ("--trust", str(self.trust_file))
        if command != "show":
            files += ("--key", str(key or self.key))
        status = main(["authority", command, *files, *arguments])
        said = self._capsys.readouterr()
        self.printed, self.error = said.out.strip(), said.err
        return status

    def issue(self, name: str, *arguments: str, key: Path | None = None) -> MeshIdentity:
        request = to_text(TextKind.REQUEST, encode(make_request(keys_of(name))))
        assert self.type("issue", "--name", name, "--request", request, *arguments, key=key) == 0
        return decode_identity(from_text(TextKind.IDENTITY, self.printed))

    def refusal(self, identity: MeshIdentity) -> Refusal | None:
        return self.trust.refusal(identity, now_s=identity.not_before_s + 60)

    @property
    def trust(self) -> TrustList:
        return read_trust_list(self.trust_file)


@pytest.fixture
def operator(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Operator:
    made = Operator(tmp_path, capsys)
    assert made.type("init", "--mesh", "m", "--no-passphrase") == 0
    return made
