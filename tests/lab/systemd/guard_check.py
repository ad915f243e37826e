"""Takes a gateway with a real charon and a client through its states, while a local user tries to get keys.

Runs as a service under the shipped units (see boot.sh), and writes one `name value` a line.
"""

import json
import os
import socket
import subprocess
import sys
import time
from pathlib import Path

import local_user
from local_user import CHARONS, OURS, PORT

GATEWAY, CLIENT, SERVICE_ADDRESS = "192.0.2.1", "192.0.2.2", "192.0.2.101"
UNITS = Path("/etc/systemd/system")
GUARD, CHARON = "gossipsa-ha-guard.service", "strongswan-starter.service"
LOG = Path("/var/log/gossipsa.log")
HA_SETTINGS = Path("/etc/strongswan.d/gossipsa.conf")
CLIENT_VICI = "--uri unix:///run/client/charon.vici"

FILES = {
    "/etc/strongswan.conf": """
swanctl {
    load = random nonce
}
charon {
    load = random nonce aes sha1 sha2 hmac kdf gcm curve25519 kernel-netlink socket-default vici ha
    threads = 8
    install_routes = no
    user = daemon
    group = daemon
}
include strongswan.d/*.conf
""",
    HA_SETTINGS: f"""
charon {{
    plugins {{
        ha {{
            local = {CHARONS}
            remote = {OURS}
            monitor = no
            fifo_interface = no
        }}
    }}
}}
""",
    "/etc/swanctl/swanctl.conf": f"""
connections {{
    vpn {{
        remote_addrs = {GATEWAY},%any
        proposals = aes128-sha256-x25519
        local {{
            auth = psk
        }}
        remote {{
            auth = psk
        }}
        children {{
            vpn {{
                esp_proposals = aes128gcm16
            }}
        }}
    }}
}}
secrets {{
    ike {{
        secret = only for tests
    }}
}}
""",
    UNITS / CHARON: """
[Service]
ExecStart=/usr/lib/ipsec/charon
ExecStartPost=sh -c 'until swanctl --load-all > /dev/null 2>&1; do sleep 0.1; done'
ExecStopPost=rm -f /run/charon.pid
[Install]
WantedBy=multi-user.target
""",
    UNITS / "client.service": """
[Service]
NetworkNamespacePath=/run/netns/client
ExecStart=unshare --mount sh -c 'mount --bind /run/client /run && exec /usr/lib/ipsec/charon'
""",
}


def sh(command, *, check=True):
    done = subprocess.run(command, shell=True, capture_output=True, text=True, check=False)
    if check and done.returncode != 0:
        raise RuntimeError(f"{command}: {done.stdout}{done.stderr}")
    return done


def find(name, value):
    print(f"{time.monotonic():.1f} {name} {value}")
    with Path(sys.argv[1], "findings").open("a") as findings:
        print(name, value, file=findings)


def eventually(condition):
    deadline_s = time.monotonic() + 30
    while not condition():
        if time.monotonic() > deadline_s:
            return False
        time.sleep(0.1)
    return True


def state(unit, name):
    return sh(f"systemctl show -P {name} {unit}").stdout.strip()


def attempt(name):
    find(name, f"{nobody(local_user.binds)} binds, {nobody(local_user.sends)} sends")


def status():
    done = sh("gossipsa ha-guard status", check=False)
    return f"{done.returncode} {done.stderr.partition(',')[0]}".strip()


def send_as_root(address):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.sendto(b"key", (address, PORT))


def connect_client():
    sh(f"swanctl --terminate --ike vpn --force {CLIENT_VICI}", check=False)
    sh(f"swanctl --initiate --child vpn {CLIENT_VICI}")


def client_count():
    return len(json.loads(sh("gossipsa clients --json").stdout)["clients"])


def set_up():
    for name, text in FILES.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    sh(f"""set -e
        ln -s /run /var/run; mkdir -p /run/client /run/netns
        ip netns add client
        ip link add lan type veth peer name lan netns client
        ip address add {GATEWAY}/24 dev lan; ip link set lan up
        ip -n client address add {CLIENT}/24 dev lan; ip -n client link set lan up
        ip -n client link set lo up
        systemctl enable {GUARD} gossipsa.socket {CHARON}
        systemctl start client
    """)


def socket_bound_before_installation():
    nobody(local_user.keep, OURS)
    send_as_root(OURS)
    find("unguarded-received", nobody(local_user.received))
    # All jobs are queued at once, as at boot.
    sh(f"systemctl start sockets.target multi-user.target {CHARON}")
    started = int(state(CHARON, "ExecMainStartTimestampMonotonic"))
    ready = [int(state(unit, "ActiveEnterTimestampMonotonic")) for unit in (GUARD, "gossipsa-hold.service")]
    find("ready-before-charon", all(0 < each <= started for each in ready))
    assert eventually(lambda: sh(f"swanctl --load-all {CLIENT_VICI}", check=False).returncode == 0)
    connect_client()
    find("earlier-socket-received", nobody(local_user.received))
    attempt("earlier-socket")
    find("earlier-socket-status", status())
    nobody(local_user.release)


def running():
    sh(f"systemctl restart {CHARON}")
    attempt("gossipsa-not-yet-started")
    sh("systemctl start gossipsa")
    connect_client()
    find("client-known", eventually(lambda: client_count() == 1))
    attempt("both-running")
    find("status", status())
    find("other-ports", nobody(local_user.uses_other_ports))
    find("other-routes", nobody(local_user.other_routes, state("gossipsa", "MainPID")))
    find("daemon-doubts-guard", "ha-guard" in LOG.read_text())
    find("service-address", eventually(lambda: SERVICE_ADDRESS in sh("ip address show lan").stdout))
    find("address-failed", "address-failed" in LOG.read_text())
    sh(f"systemctl kill --signal=KILL {CHARON}; systemctl stop {CHARON}")
    attempt("charon-killed")
    # What the package does on an upgrade.
    sh(f"systemctl restart {GUARD} && systemctl restart gossipsa-hold")
    attempt("guard-restarted")
    flags = Path(f"/proc/{state('gossipsa', 'MainPID')}/fdinfo/3").read_text().split()[3]
    find("socket-stays-non-blocking", bool(int(flags, 8) & os.O_NONBLOCK))


def without_guard():
    """A host without BPF: the user takes charon's port while gossipsa has a client to put back."""
    sh("gossipsa ha-guard detach")
    find("detached-status", status())
    find("detached-binds-our-end", nobody(local_user.binds, (OURS, "0.0.0.0", "::")))
    nobody(local_user.keep, CHARONS)
    sh(f"systemctl start {CHARON}")
    find(
        "impostor-reported", eventually(lambda: f"bound to {CHARONS}:{PORT} (user nobody)" in LOG.read_text())
    )
    nobody(local_user.forge)
    find("impostor-discarded", eventually(lambda: "HA messages are discarded" in LOG.read_text()))
    find("impostor-received", nobody(local_user.received))
    nobody(local_user.release)


def stopped():
    sh(f"systemctl restart {GUARD}; systemctl disable --now gossipsa")
    find("guard-after-disabling-gossipsa", state(GUARD, "UnitFileState"))
    attempt("gossipsa-stopped")
    # What the package does when it is removed.
    sh(f"gossipsa ha-guard disable-charon && systemctl stop gossipsa.socket {GUARD}")
    find("settings-after-removal", HA_SETTINGS.exists())
    attempt("all-stopped")
    # The kernel itself can assign the port if the operator has widened the range of ephemeral ports.
    ports = Path("/proc/sys/net/ipv4/ip_local_port_range")
    usual = ports.read_text()
    ports.write_text(f"{PORT} {PORT}")
    find("ephemeral-port", nobody(local_user.keep, OURS, 0))
    ports.write_text(usual)
    send_as_root(OURS)
    find("ephemeral-received", nobody(local_user.received))
    attempt("ephemeral")
    nobody(local_user.release)
    bind = f"import os, socket; os.setuid({local_user.NOBODY}); socket.socket(type=2).bind((str(), {PORT}))"
    find("other-namespace", sh(f"unshare --net {sys.executable} -c '{bind}'", check=False).returncode)


def charon_started_as_its_user():
    Path(f"{UNITS / CHARON}.d").mkdir()
    Path(f"{UNITS / CHARON}.d/user.conf").write_text("[Service]\nUser=nobody\n")
    sh(f"systemctl daemon-reload && systemctl start {GUARD}")
    find("user-of-charons-unit-binds", nobody(local_user.binds) > 0)
    sh("systemctl restart gossipsa-hold && gossipsa ha-guard detach")
    find("held-socket-binds", nobody(local_user.binds, (OURS, "0.0.0.0", "::")))


nobody = local_user.start()
try:
    set_up()
    socket_bound_before_installation()
    running()
    without_guard()
    stopped()
    charon_started_as_its_user()
finally:
    print(sh(f"cat {LOG}; systemctl --failed", check=False).stdout)
