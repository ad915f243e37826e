"""Builds, reconfigures and upgrades a mesh with Ansible, then boots a fourth gateway that cloud-init enrols.

Runs inside the lab's kernel, and only observes. `tests/system/test_fleet.py` judges the findings.
"""

import argparse
import json
import os
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from tests.lab.acceptance import credentials
from tests.lab.acceptance.clients import SERVER_ID, LabClient, User
from tests.lab.acceptance.console import Operator, say
from tests.lab.acceptance.deployment import INTERNET
from tests.lab.acceptance.drill import FINDINGS_FILE
from tests.lab.acceptance.gateway import Gateway, require_no_incidents
from tests.lab.acceptance.network import shell
from tests.lab.acceptance.one_lan import SERVICE_ADDRESS, GatewayPair, gateway_node
from tests.lab.acceptance.traffic import Flow, Traffic
from tests.lab.certificates import CertificateAuthority
from tests.lab.kernel import SCRATCH_ENVIRONMENT_NAME
from tests.lab.scenario_job import REPOSITORY
from tests.lab.waiting import wait_until

_NODES = [
    gateway_node(name, 10 * number) for number, name in enumerate(("alpha", "beta", "gamma", "delta"), 1)
]
_LAPTOP = User(name="laptop", server=SERVICE_ADDRESS, is_behind_nat=True)
_PHONE = User(name="phone", server="192.0.2.40")
_PASSPHRASE = "correct horse"
_SSH_OPTIONS = (
    "-F /dev/null -o UserKnownHostsFile=/dev/null -o StrictHostKeyChecking=no "
    "-o ControlMaster=auto -o ControlPersist=1h"
)
_RECAP = re.compile(r"^(\w+) +: ok=\d+ +changed=(\d+)", re.MULTILINE)
_WITHOUT_PRECAUTIONS = (
    "cd /etc/strongswan.d && cp -p gossipsa.conf /tmp && sed -i '/spi_m\\|SPIs/d' gossipsa.conf && "
    "touch -r /tmp/gossipsa.conf gossipsa.conf && rm /etc/systemd/system/*.d/zz-gossipsa.conf && "
    "systemctl daemon-reload"
)
"""Leaves a gateway as the previous release has set it up."""
_CLOUD_CONFIG = """
# Only the local seed directory: cloud-init must not look for a metadata service.
datasource_list: [NoCloud]
network: {config: disabled}
ssh_genkeytypes: [ed25519]
# The image has no generated locales.
locale: false
"""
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
pools {{
    staff {{
        addrs = 10.99.0.0/22
    }}
}}
include conf.d/*.conf
"""


class Rollout:
    def __init__(self, *, image: Path, package: Path, upgrade: Path) -> None:
        self._scratch = Path(os.environ[SCRATCH_ENVIRONMENT_NAME])
        self._package, self._upgrade = package, upgrade
        self._certificates = CertificateAuthority()
        layers = (image,)
        self.hosts = [Gateway(node, layers=layers, scratch=self._scratch) for node in _NODES]
        *self._fleet, self._newcomer = self.hosts
        self._operator = Operator({host.name: host for host in self.hosts}, scratch=self._scratch)
        self._project = self._scratch / "ansible"
        self._program = self._scratch / "gossipsa"
        self._ssh_key = self._scratch / "ssh_key"
        self.findings = {}

    def run(self) -> None:
        self.boot()
        self.build()
        self.repeat()
        self.upgrade()
        self.boot_from_image()
        self.fail_over()

    def boot(self) -> None:
        """Boot three hosts with strongSwan and SSH, and copy the example to the controller."""
        GatewayPair().build_network(self._scratch)
        # Ansible needs POSIX semaphores and pseudoterminals.
        shell("mkdir -p /dev/shm /dev/pts; mount -t tmpfs shm /dev/shm; mount -t devpts devpts /dev/pts")
        shell(f"ssh-keygen -q -t ed25519 -N '' -f {self._ssh_key}")
        for host in self.hosts:
            host.write("/etc/swanctl/swanctl.conf", _SWANCTL)
            host.write("/etc/cloud/cloud-init.disabled", "")
            host.write("/home/admin/.ssh/authorized_keys", self._ssh_key.with_suffix(".pub").read_text())
            credentials.for_swanctl(host, self._certificates, [_LAPTOP, _PHONE])
        for host in self._fleet:
            host.power_on()
        for host in self._fleet:
            host.wait_booted()
        shutil.copytree(REPOSITORY / "examples/ansible", self._project)
        shutil.copy(self._package, self._project)
        (self._project / "host_vars").mkdir()
        # The controller's own home directory is read-only.
        local = {"ansible_remote_tmp": str(self._scratch / "tmp")}
        (self._project / "host_vars/localhost.json").write_text(json.dumps(local))
        self._program.write_text(
            f'#!/bin/sh\nPYTHONPATH={REPOSITORY} exec {sys.executable} -m gossipsa "$@"\n'
        )
        self._program.chmod(0o755)

    def build(self) -> None:
        self._play("check_bare", "--check", "--limit=alpha", gossipsa_package=self._package.name)
        self._play("build", gossipsa_package=self._package.name)
        self._laptop = self._connect(_LAPTOP, 1)

    def repeat(self) -> None:
        self._play("repeat", gossipsa_package=self._package.name)

    def upgrade(self) -> None:
        """Under traffic, upgrade and change a setting, with an enrolment key in place of the authority."""
        self._key = self._enrolment_key()
        self._operator.type(self._fleet[-1].name, _WITHOUT_PRECAUTIONS).check_returncode()
        variables = {
            "gossipsa_package": str(self._upgrade),
            "gossipsa_settings": {"replication.replicas": 3},
            "gossipsa_enrolment_key": self._key,
        }
        self._play("check_upgrade", "--check", "--limit=alpha", **variables)
        self.findings["version_after_check"] = self._status(self._fleet[0])["version"]
        flow = Flow("laptop", self._laptop.name, self._laptop.address, GatewayPair.server)
        traffic = Traffic([flow], interval_s=0.5)
        self._play("upgrade", **variables)
        self.findings["traffic"] = traffic.stop()["laptop"]
        self.findings["versions"] = [self._status(host)["version"] for host in self._fleet]

    def boot_from_image(self) -> None:
        """Install the package as an image builder would, then boot with the example's user data."""
        host = self._newcomer
        shutil.copy(self._package, host.path("/root"))
        host.power_on()
        host.wait_booted()
        self._operator.type(
            host.name, "apt-get -qq install -y ./gossipsa_*.deb libcharon-extra-plugins > /dev/null"
        )
        host.cut_power()
        host.path("/etc/cloud/cloud-init.disabled").unlink()
        host.write("/etc/cloud/cloud.cfg.d/99_lab.cfg", _CLOUD_CONFIG)
        user_data = (REPOSITORY / "examples/cloud-init/user-data.yml").read_text()
        seed = "/var/lib/cloud/seed/nocloud"
        host.write(f"{seed}/user-data", user_data)
        # The lab has no secret store.
        host.write("/usr/local/bin/aws", f"#!/bin/sh\necho '{self._key}'\n")
        host.path("/usr/local/bin/aws").chmod(0o700)
        host.write(f"{seed}/meta-data", f"instance-id: i-1\nlocal-hostname: {host.name}\n")
        say(f"{host.name} boots from its image")
        host.power_on()
        host.wait_booted()
        done = self._operator.type(host.name, "cloud-init status --wait --long")
        self.findings["cloud_init"] = done.stdout
        self._operator.type(host.name, "grep gossipsa /var/log/cloud-init-output.log")
        places = "/var/lib/cloud /run/cloud-init /var/log/cloud-init* /etc/gossipsa /var/lib/gossipsa"
        search = f"grep -rlF gossipsa-enrolment-key: {places} || test $? = 1"
        self.findings["key_file_remains"] = self._operator.type(host.name, search).stdout
        self.findings["rules"] = self._operator.type(host.name, "iptables -S").stdout

    def fail_over(self) -> None:
        """Connect a client to the gateway that cloud-init enrolled, and cut that gateway's power."""
        host, phone = self._newcomer, self._connect(_PHONE, 2)
        wait_until(lambda: self._status(host)["health"]["protected"], timeout_s=60, what="a protected client")
        self.findings["members"] = {each["name"]: each["state"] for each in self._status(host)["members"]}
        self.findings["virtual_ips"] = [self._laptop.address, phone.address]
        self.findings["ike_settings"] = [
            tomllib.loads(each.run("cat /etc/gossipsa/gossipsa.toml").stdout)["ike"] for each in self.hosts
        ]
        self.findings["enrolled"] = self._operator.type("alpha", "gossipsa enrolled").stdout
        self.findings["doctor"] = self._operator.type("alpha", "gossipsa doctor 2>&1").stdout
        say(f"{host.name} loses its power")
        host.cut_power()

        def owners() -> list[str]:
            return [
                each.name
                for each in self._fleet
                for client in self._status(each)["clients"]
                if client["role"] == "owner" and phone.address in client["virtual_addresses"]
            ]

        wait_until(owners, timeout_s=60, what="the failover of the newcomer's client")
        self.findings["new_owners"] = owners()

    def _play(self, name: str, *options: str, **variables: object) -> None:
        """Run the example's playbook from the router in front of the gateways, over SSH and with sudo."""
        say(f"ansible-playbook: {name}")
        extra = json.dumps({"gossipsa_controller_program": str(self._program), **variables})
        enter = ["nsenter", f"--net=/run/netns/{INTERNET}"]
        login = ["--user=admin", f"--private-key={self._ssh_key}"]
        arguments = ["-i", "inventory.yml", "site.yml", "-e", extra, *login, *options]
        playbook = subprocess.Popen(
            [*enter, sys.executable, "-m", "ansible", "playbook", *arguments],
            cwd=self._project,
            env={
                **os.environ,
                "HOME": str(self._scratch),
                "LC_ALL": "C.UTF-8",
                "ANSIBLE_PIPELINING": "1",
                "ANSIBLE_PYTHON_INTERPRETER": "/usr/bin/python3",
                "ANSIBLE_SSH_ARGS": _SSH_OPTIONS,
                "ANSIBLE_TIMEOUT": "60",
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
        self.findings[name] = {"changed": changed, "output": output}

    def _enrolment_key(self) -> str:
        command = [self._program, "authority", "enrolment-key", "--name", "delta", "--passphrase-file", "-"]
        directory = self._project / "authority"
        return subprocess.check_output(command, cwd=directory, input=_PASSPHRASE, text=True).strip()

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
    require_no_incidents(rollout.hosts)


if __name__ == "__main__":
    main()
