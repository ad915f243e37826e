"""BIRD 2 and 3 with each configuration that we ship, and what `doctor` says about a small netlink buffer."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.debian_root import DebianRoot, RootUnavailableError
from tests.lab.waiting import wait_until
from tests.manual.test_deployment_pages import final_files

_REPOSITORY = Path(__file__).parents[2]
_BIRD_3 = DebianRoot(name="bird3", suite="trixie", packages=("bird3", "iproute2"))
CONFIGURATIONS = {
    **{
        f"{page.stem}-{number}": text
        for folder in ("docs", "examples")
        for page in sorted((_REPOSITORY / folder).rglob("*.md"))
        for number, text in enumerate(re.findall(r"```bird\n(.*?)```", page.read_text(), re.DOTALL), 1)
    },
    "bgp-edited": final_files("bird")["amsterdam", "/etc/bird/bird.conf"],
    "example": (_REPOSITORY / "examples/addresses/bird.conf").read_text(),
}
_CLIENTS = [f"10.99.{number // 256}.{number % 256}" for number in range(20_000)]
_SERVICE_ADDRESS = "198.51.100.1"
_CHECK = "from gossipsa.daemon.doctor.bird import check_bird; print(*check_bird())"

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace")
pytestmark = pytest.mark.skipif(shutil.which("bird") is None, reason="needs BIRD")


@pytest.fixture(params=["installed", pytest.param("bird3", marks=pytest.mark.lab)])
def command(request, tmp_path):
    """Runs BIRD with the file bird.conf of `tmp_path`."""
    bird = ["bird", "-c", str(tmp_path / "bird.conf"), "-s", str(tmp_path / "control")]
    if request.param == "installed":
        return bird
    try:
        _BIRD_3.make()
    except RootUnavailableError as error:
        pytest.skip(str(error))
    return _BIRD_3.command(bird, shared=[tmp_path])


class Bird:
    """A BIRD in its own network namespace."""

    def __init__(self, process, directory):
        self._process, self._control = process, directory / "control"

    def ask(self, question):
        asked = ["birdc", "-s", self._control, question]
        return subprocess.run(asked, capture_output=True, text=True, check=False).stdout

    def routes(self):
        return set(re.findall(r"^(\S+)/32 ", self.ask("show route"), re.MULTILINE))

    def run(self, *argv, typed=""):
        inside = ["nsenter", f"--net=/proc/{self._process.pid}/ns/net", *argv]
        return subprocess.run(inside, input=typed, stdout=subprocess.PIPE, text=True, check=True).stdout

    def change_routes(self, verb, addresses):
        """BIRD gets no processor time meanwhile, as in a large failover."""
        self._process.send_signal(signal.SIGSTOP)
        lines = (f"route {verb} {each} dev lo proto 118 metric 916\n" for each in addresses)
        self.run("ip", "-batch", "-", typed="".join(lines))
        self._process.send_signal(signal.SIGCONT)

    def findings(self):
        return self.run(sys.executable, "-c", _CHECK).strip()


@contextlib.contextmanager
def running(command, directory, text):
    (directory / "bird.conf").write_text(text)
    in_namespace = ["unshare", "--net", "sh", "-c", 'ip link set lo up; exec "$@"', "sh"]
    with subprocess.Popen([*in_namespace, *command, "-f"]) as process:
        try:
            bird = Bird(process, directory)
            wait_until(lambda: "Kernel" in bird.ask("show protocols"), timeout_s=20, what="BIRD's start")
            bird.change_routes("add", ["198.51.100.2"])
            wait_until(bird.routes, timeout_s=20, what="the first route")
            bird.change_routes("delete", ["198.51.100.2"])
            yield bird
        finally:
            process.kill()


@pytest.mark.parametrize("name", CONFIGURATIONS)
def test_bird_accepts_the_configuration(command, name, tmp_path):
    (tmp_path / "bird.conf").write_text(CONFIGURATIONS[name])
    subprocess.run([*command, "-p"], check=True)


@needs_root
@pytest.mark.parametrize("name", [name for name, text in CONFIGURATIONS.items() if "krt_source" in text])
def test_busy_bird_gets_every_change_of_a_large_failover(command, name, tmp_path):
    addresses = [*_CLIENTS, _SERVICE_ADDRESS]
    imported = {_SERVICE_ADDRESS} if name == "example" else set(addresses)
    with running(command, tmp_path, CONFIGURATIONS[name]) as bird:
        bird.change_routes("add", addresses)
        wait_until(lambda: bird.routes() == imported, timeout_s=20, what="all routes", interval_s=0.5)
        bird.change_routes("delete", addresses)
        wait_until(lambda: not bird.routes(), timeout_s=20, what="all withdrawals", interval_s=0.5)
        assert not bird.findings()


@needs_root
def test_doctor_warns_of_dropped_notifications_until_its_remedy_is_applied(command, tmp_path):
    text = re.sub(r"netlink rx buffer \d+;", "", CONFIGURATIONS["bgp-edited"])
    with running(command, tmp_path, text) as bird:
        assert not bird.findings()
        bird.change_routes("add", _CLIENTS[:2_000])
        (setting,) = re.findall(r"add `(.*?)` to `protocol kernel`", bird.findings())
        (tmp_path / "bird.conf").write_text(
            text.replace("protocol kernel {", f"protocol kernel {{ {setting}")
        )
        assert "Reconfigured" in bird.ask("configure")
        assert not bird.findings()
        bird.change_routes("add", _CLIENTS[2_000:4_000])
        wait_until(lambda: bird.routes() >= set(_CLIENTS[2_000:4_000]), timeout_s=20, what="the later routes")
