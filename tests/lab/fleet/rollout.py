"""Builds, reconfigures and upgrades a mesh with Ansible, then boots a fourth gateway that cloud-init enrols.

Runs inside the lab's kernel, and only observes. `tests/lab/test_fleet.py` judges the findings.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import SERVER_ID, LabClient, User
from tests.lab.acceptance.console import Operator, say
from tests.lab.acceptance.drill import BYTECODE, FINDINGS_FILE
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.network import shell
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, GatewayPair, _gateway
from tests.lab.acceptance.traffic import Flow, Traffic
from tests.lab.certificates import CertificateAuthority
from tests.lab.kernel import SCRATCH_ENVIRONMENT_NAME
from tests.lab.scenario_job import REPOSITORY
from tests.lab.waiting import wait_until

_NODES = [_gateway(name, 10 * number) for number, name in enumerate(("alpha", "beta", "gamma", "delta"), 1)]
_LAPTOP = User(name="laptop", server=SERVICE_ADDRESS, is_behind_nat=True)
_PHONE = User(name="phone", server="192.0.2.40")
_PASSPHRASE = "correct horse"
_RECAP = re.compile(r"^(\w+) +: ok=\d+ +changed=(\d+)", re.MULTILINE)
_SWANCTL = f"""connections {{
    staff {{
        version = 2
        pools = staff
        local {{
            auth = pubkey
            certs = {SERVER_ID}.pem
            id = {SERVER_ID}
        }}
        remote {{
            auth = eap-mschapv2
            eap_id = %any
        }}
        children {{ net {{ local_ts = 10.0.0.0/16 }} }}
    }}
}}
include conf.d/*.conf
"""


class Rollout:
    def __init__(self, *, image: Path, package: Path, upgrade: Path) -> None:
        self._scratch = Path(os.environ[SCRATCH_ENVIRONMENT_NAME])
        self._package, self._upgrade = package, upgrade
        self._certificates = CertificateAuthority()
        layers = (package.with_name(BYTECODE), image)
        self.hosts = [Gateway(node, layers=layers, scratch=self._scratch) for node in _NODES]
        self._operator = Operator({host.name: host for host in self.hosts}, scratch=self._scratch)
        self._project = self._scratch / "ansible"
        self._program = self._scratch / "gossipsa"
        self.findings = {}

    def run(self) -> None:
        *fleet, newcomer = self.hosts
        GatewayPair().build_network(self._scratch)
        for host in self.hosts:
            host.write("/etc/swanctl/swanctl.conf", _SWANCTL)
            host.write("/etc/cloud/cloud-init.disabled", "")
            credentials.for_swanctl(host, self._certificates, [_LAPTOP, _PHONE])
        for host in fleet:
            host.power_on()
        for host in fleet:
            host.wait_booted()
        self._write_project(fleet)
        self._play("build")
        laptop = self._connect(_LAPTOP, 1)
        self._play("repeat")
        traffic = Traffic([Flow("laptop", laptop.name, laptop.address, GatewayPair.server)], interval_s=0.5)
        key = self._enrolment_key()
        settings = {"replication.replicas": 3}
        self._play(
            "upgrade",
            gossipsa_package=str(self._upgrade),
            gossipsa_settings=settings,
            gossipsa_enrolment_key=key,
        )
        self.findings["traffic"] = traffic.stop()["laptop"]
        self.findings["versions"] = [self._status(host)["version"] for host in fleet]
        self._boot_from_image(newcomer, key)
        phone = self._connect(_PHONE, 2)
        wait_until(
            lambda: self._status(newcomer)["health"]["protected"], timeout_s=60, what="a protected client"
        )
        self.findings["members"] = {each["name"]: each["state"] for each in self._status(newcomer)["members"]}
        self._operator.type("alpha", "gossipsa enrolled")
        newcomer.cut_power()

        def owners() -> list[str]:
            return [
                host.name
                for host in fleet
                for client in self._status(host)["clients"]
                if client["role"] == "owner" and phone.address in client["virtual_addresses"]
            ]

        wait_until(owners, timeout_s=60, what="the failover of the newcomer's client")
        self.findings["new_owners"] = owners()

    def _write_project(self, fleet: list[Gateway]) -> None:
        """Copy the example, and add only how to reach the hosts."""
        # Ansible needs POSIX semaphores.
        shell("mkdir -p /dev/shm; mount -t tmpfs shm /dev/shm")
        shutil.copytree(REPOSITORY / "examples/ansible", self._project)
        self._program.write_text(
            f'#!/bin/sh\nPYTHONPATH={REPOSITORY} exec {sys.executable} -m gossipsa "$@"\n'
        )
        self._program.chmod(0o755)
        (self._project / "host_vars").mkdir()
        for host in fleet:
            pid = host.running_path("").parent.name
            variables = {
                "ansible_connection": "lab",
                "ansible_lab_enter": f"nsenter -t {pid} -a env -i HOME=/root PATH=/usr/sbin:/usr/bin",
                "ansible_python_interpreter": "/usr/bin/python3",
                "ansible_remote_tmp": "/tmp/ansible",
                "ansible_user": "root",
                "gossipsa_package": str(self._package),
                "gossipsa_controller_program": str(self._program),
            }
            (self._project / f"host_vars/{host.name}.json").write_text(json.dumps(variables))

    def _play(self, name: str, **variables: object) -> None:
        say(f"ansible-playbook: {name}")
        started_s = time.monotonic()
        extra = json.dumps({"ansible_become": False, **variables})
        playbook = subprocess.Popen(
            [sys.executable, "-m", "ansible", "playbook", "-i", "inventory.yml", "site.yml", "-e", extra],
            cwd=self._project,
            env={
                **os.environ,
                "HOME": str(self._scratch),
                "LC_ALL": "C.UTF-8",
                "ANSIBLE_CONNECTION_PLUGINS": str(Path(__file__).with_name("plugins")),
                "ANSIBLE_PIPELINING": "1",
                "ANSIBLE_REMOTE_TMP": str(self._scratch / "modules"),
                "ANSIBLE_DISPLAY_SKIPPED_HOSTS": "0",
                "GOSSIPSA_PASSPHRASE": _PASSPHRASE,
            },
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        output = ""
        for line in playbook.stdout:
            output += line
            if line.strip():
                say(line.rstrip("* \n"))
        if playbook.wait():
            raise RuntimeError(f"the playbook failed: {name}")
        changed = {host: int(count) for host, count in _RECAP.findall(output)}
        self.findings[name] = {"changed": changed, "seconds": round(time.monotonic() - started_s)}

    def _enrolment_key(self) -> str:
        command = [self._program, "authority", "enrolment-key", "--name", "delta", "--passphrase-file", "-"]
        directory = self._project / "authority"
        return subprocess.check_output(command, cwd=directory, input=_PASSPHRASE, text=True).strip()

    def _boot_from_image(self, host: Gateway, key: str) -> None:
        """Install the package as an image builder would, then boot with the example's user data."""
        shutil.copy(self._package, host.path("/root"))
        host.power_on()
        host.wait_booted()
        self._operator.type(host.name, "apt-get -qq install -y ./gossipsa_*.deb > /dev/null")
        host.cut_power()
        host.path("/etc/cloud/cloud-init.disabled").unlink()
        # Only the local seed directory: cloud-init must not look for a metadata service.
        host.write(
            "/etc/cloud/cloud.cfg.d/99_lab.cfg", "datasource_list: [NoCloud]\nnetwork: {config: disabled}\n"
        )
        user_data = (REPOSITORY / "examples/cloud-init/user-data.yml").read_text()
        seed = "/var/lib/cloud/seed/nocloud"
        host.write(f"{seed}/user-data", user_data.replace("gossipsa-enrolment-key:...", key))
        host.write(f"{seed}/meta-data", f"instance-id: i-1\nlocal-hostname: {host.name}\n")
        say(f"{host.name} boots from its image")
        started_s = time.monotonic()
        host.power_on()
        host.wait_booted()
        self.findings["boot_seconds"] = round(time.monotonic() - started_s)
        self._operator.type(
            host.name, "cloud-init status --wait --long; grep gossipsa /var/log/cloud-init-output.log"
        )

    def _connect(self, user: User, number: int) -> LabClient:

        trusted = self.hosts[0].path("/etc/swanctl/x509ca")
        client = LabClient(user, number, scratch=self._scratch, ca_certificates=trusted)
        client.charon.wait_ready()
        wait_until(client.connect, timeout_s=60, what=f"{user.name} to connect", interval_s=0.5)
        return client

    def _status(self, host: Gateway) -> dict:
        return json.loads(host.run("gossipsa status --json").stdout)


def main() -> None:
    parser = argparse.ArgumentParser()
    for option in ("--image", "--package", "--upgrade", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    rollout = Rollout(image=options.image, package=options.package, upgrade=options.upgrade)
    try:
        rollout.run()
    finally:
        (options.results / FINDINGS_FILE).write_text(json.dumps(rollout.findings, indent=1))
        for host in rollout.hosts:
            (options.results / f"{host.name}.log").write_text(host.journal())


if __name__ == "__main__":
    main()
