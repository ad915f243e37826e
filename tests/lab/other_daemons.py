"""IKE daemons of other projects as clients: Debian 13's packages, in a root that they share."""

import re
import shlex
import subprocess
from pathlib import Path

from tests.lab import topology
from tests.lab.debian_root import DebianRoot

ROOT = DebianRoot(
    name="ike-daemons",
    suite="trixie",
    packages=("libreswan", "openiked", "iproute2", "procps", "iputils-ping"),
)


class OtherDaemon:
    """A daemon of the root in a host's namespace, with a /run of its own that can be written.

    Args:
        run_directory: /run, as the daemon sees it.
    """

    def __init__(self, host: topology.ClientHost, run_directory: Path) -> None:
        self._host = host
        self._run_directory = run_directory
        self._process: subprocess.Popen[bytes] | None = None
        run_directory.mkdir(parents=True)

    def sas(self) -> dict[str, str]:
        """Return where ESP goes, by SPI: the outbound SAs of its kernel."""
        listed = topology.in_namespace(self._host.name, ["ip", "xfrm", "state"])
        found = re.findall(r"^src (\S+) dst (\S+)\n\tproto esp spi (0x\w+)", listed, flags=re.MULTILINE)
        return {spi: destination for source, destination, spi in found if destination != self._host.address}

    def virtual_address(self) -> str:
        """The address that its gateway gave it."""
        (address,) = self.virtual_addresses()
        return address

    def virtual_addresses(self) -> list[str]:
        """None before it is connected."""
        listed = topology.in_namespace(self._host.name, ["ip", "-o", "-4", "address"])
        return re.findall(r"inet (10\.99\.[\d.]+)", listed)

    def start(self, *argv: str) -> None:
        self._process = subprocess.Popen(
            self.inside(*argv),
            stdout=(self._run_directory / "stdout").open("wb"),
            stderr=subprocess.STDOUT,
        )

    def check(self) -> None:
        """Raise RuntimeError if it has ended."""
        if self._process is not None and self._process.poll() is not None:
            raise RuntimeError(f"{self._process.args} ended: {(self._run_directory / 'stdout').read_text()}")

    def close(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def run(self, *argv: str) -> None:
        """Run another command there. Raises RuntimeError if it fails."""
        done = subprocess.run(self.inside(*argv), capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise RuntimeError(
                f"{shlex.join(argv)} ended with status {done.returncode}: {done.stdout}{done.stderr}"
            )

    def inside(self, *argv: str) -> list[str]:
        """The command, in the namespace and the root."""
        run = f"mount --bind {shlex.quote(str(self._run_directory))} {shlex.quote(str(ROOT.path / 'run'))}"
        enter = ["unshare", "--mount", "sh", "-c", f'{run} && exec "$@"', "sh", *ROOT.command(argv)]
        return ["ip", "netns", "exec", self._host.name, *enter]
