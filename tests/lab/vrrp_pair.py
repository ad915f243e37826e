"""The alternative to gossipsa: gateways a and b share a's service address through Debian's keepalived."""

import shlex
import subprocess
from pathlib import Path

from tests.lab import topology
from tests.lab.laboratory import Laboratory
from tests.lab.strongswan import CHILD
from tests.lab.waiting import wait_until

ACTIVE, BACKUP = topology.GATEWAYS[:2]
ADDRESS = ACTIVE.service(4)
_RECEIVE_BUFFER_BYTES = 16 << 20
_CONFIGURATION = """
global_defs {{
    script_user root
    vrrp_version 3
}}
vrrp_instance vpn {{
    state BACKUP
    interface {interface}
    virtual_router_id 7
    priority {priority}
    advert_int 0.1
    virtual_ipaddress {{
        {address}/32
    }}
    notify_master {script}
}}
"""


def replace_in(file: Path, changes: dict[str, str]) -> None:
    text = file.read_text()
    for old, new in changes.items():
        assert old in text, f"{file} lacks {old!r}"
        text = text.replace(old, new)
    file.write_text(text)


def start_paired_charons(lab: Laboratory) -> None:
    """Start the gateways, with a and b synchronising their SAs through the `ha` plugin."""
    for own, other in ((ACTIVE, BACKUP), (BACKUP, ACTIVE)):
        changes = {
            "local = 127.0.0.2": f"local = {own.address}",
            "remote = 127.0.0.1": f"remote = {other.address}",
            "fifo_interface = no": "fifo_interface = yes",
            "segment_count = 16": "segment_count = 1",
            "resync = yes": "resync = no",
        }
        replace_in(lab.gateways[own.name].directory / "strongswan.conf", changes)
    # The plugin does not retransmit. With the default buffer, the backup misses one in seven of 500 clients.
    # The setting applies to the whole kernel, so restore it once the plugin has opened its socket.
    setting = Path("/proc/sys/net/core/rmem_default")
    before = setting.read_text()
    setting.write_text(str(_RECEIVE_BUFFER_BYTES))
    try:
        lab.start_gateways()
    finally:
        setting.write_text(before)


def start_keepalived(lab: Laboratory, *, has_paired_charons: bool) -> None:
    """Start both daemons with ten advertisements a second, and wait until a has the address."""
    for gateway, priority in ((ACTIVE, 200), (BACKUP, 100)):
        stem = lab.scratch / f"keepalived-{gateway.name}"
        script, configuration = stem.with_suffix(".sh"), stem.with_suffix(".conf")
        script.write_text("#!/bin/sh\n" + (_activation(lab, gateway) if has_paired_charons else ""))
        script.chmod(0o700)
        configuration.write_text(
            _CONFIGURATION.format(interface=gateway.wan, priority=priority, address=ADDRESS, script=script)
        )
        command = ["keepalived", "-nlPG", "-f", configuration, "-p", f"{stem}.pid", "-r", f"{stem}.vrrp"]
        with (lab.results / f"{stem.name}.log").open("w") as log:
            subprocess.Popen(["ip", "netns", "exec", gateway.name, *command], stdout=log, stderr=log)
        wait_until(lambda: topology.has_address(ACTIVE, ADDRESS), timeout_s=30, what="keepalived")


def _activation(lab: Laboratory, gateway: topology.Gateway) -> str:
    """Activate the segment, move the inner routes, and rekey: the new SAs count from zero."""
    charon = lab.gateways[gateway.name]
    routes = "".join(
        f"ip -n {topology.SERVER} route replace {pool} via {gateway.inner_address} "
        f"src {topology.SERVER_ADDRESS}\n"
        for pool in (ACTIVE.pool, ACTIVE.large_pool)
    )
    return (
        f"echo +1 > {shlex.quote(str(charon.run_directory))}/charon.ha\n"
        f"{routes}"
        f"STRONGSWAN_CONF={shlex.quote(str(charon.directory))}/strongswan.conf "
        f"swanctl --rekey --child {CHILD} --uri unix://{shlex.quote(str(charon.vici_path))}\n"
    )
