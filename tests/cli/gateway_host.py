"""A gateway as its operator left it, in a network namespace, with strongSwan's files in a directory."""

import shlex
import subprocess
import time
from pathlib import Path

from gossipsa.backends.strongswan.files.configuration_file import read_settings
from gossipsa.daemon.config import Configuration, load_configuration
from tests.backends.strongswan.real_charon import CHARON
from tests.cli.operators import Operator

PLUGINS = "random nonce aes sha1 sha2 hmac kdf curve25519 kernel-netlink socket-default attr ha vici"


class Gateway:
    """The host, and the commands that its operator types."""

    def __init__(self, directory: Path, operator: Operator) -> None:
        self.directory = directory
        self.operator = operator
        self.config = operator.config("a")
        self.charon_file = directory / "strongswan.d/gossipsa.conf"
        self._vici = directory / "run/charon.vici"
        self._charon: subprocess.Popen[bytes] | None = None
        self.load(PLUGINS)

    def load(self, plugins: str) -> None:
        """Write strongswan.conf with this list of plugins."""
        self.write(
            "strongswan.conf",
            f"charon {{\n load = {plugins}\n plugins {{ vici {{ socket = unix://{self._vici} }} }}\n}}\n"
            "swanctl { load = random }\ninclude strongswan.d/*.conf\n",
        )

    def write(self, name: str, text: str) -> None:
        (self.directory / name).parent.mkdir(exist_ok=True)
        (self.directory / name).write_text(text)

    def init(self, arguments: str = "", *, status: int = 0) -> str:
        """Run `gossipsa init`. Returns its standard error."""
        given = ("--config", self.config, "--name", "a", *shlex.split(arguments))
        assert self.operator.type("init", *given) == status, self.operator.said
        return self.operator.said

    @property
    def configuration(self) -> Configuration:
        return load_configuration(self.config)

    @property
    def settings(self) -> dict[str, str]:
        return read_settings()

    def restart_charon(self) -> None:
        """Start or restart a real charon, and load swanctl.conf if there is one."""
        self.stop_charon()
        run = self._vici.parent
        run.mkdir(exist_ok=True)
        log = self.directory / "charon.log"
        with log.open("wb") as output:
            start = f"mount --bind {run} /run && exec stdbuf -oL {CHARON}"
            self._charon = subprocess.Popen(["unshare", "--mount", "sh", "-c", start], stdout=output)
        deadline_s = time.monotonic() + 20
        while "worker threads" not in log.read_text():
            assert self._charon.poll() is None, log.read_text()
            assert time.monotonic() < deadline_s, "charon does not start"
            time.sleep(0.02)
        if (self.directory / "swanctl/swanctl.conf").exists():
            subprocess.run(["swanctl", "--load-all", "--uri", f"unix://{self._vici}"], check=True)

    def stop_charon(self) -> None:
        if self._charon is not None:
            self._charon.terminate()
            self._charon.wait()
            self._charon = None
