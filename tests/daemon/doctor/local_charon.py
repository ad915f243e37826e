"""A stock charon in a network namespace of its own: it sees no network but its loopback interface."""

import os
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

CHARON = Path("/usr/lib/ipsec/charon")
_PLUGINS = (
    "random nonce aes sha1 sha2 hmac kdf gcm openssl pem pkcs1 pkcs8 x509 pubkey constraints "
    "kernel-netlink socket-default ha vici"
)
_SETTINGS = """charon {{
    load = {plugins}
    plugins {{
        vici {{
            socket = unix://{socket}
        }}
        {ha}
    }}
}}
"""
_HA = "ha {\n local = 127.0.0.2\n remote = 127.0.0.1\n fifo_interface = no\n segment_count = 16\n }"

_LAST_CONN = "conn last\n right=192.0.2.99\n rightsourceip=\n leftfirewall=\n auto=add\n"

needs_charon = pytest.mark.skipif(
    os.geteuid() != 0 or not CHARON.exists() or shutil.which("swanctl") is None,
    reason="needs root and strongSwan",
)


@contextmanager
def running_charon(directory: Path, swanctl: str, *, has_ha: bool = True, more: str = "") -> Iterator[Path]:
    """Starts a charon with these connections, and `more` in strongswan.conf. Yields its VICI socket."""
    run = directory / "run"
    run.mkdir()
    vici = run / "charon.vici"
    settings = directory / "strongswan.conf"
    settings.write_text(
        _SETTINGS.format(plugins=_PLUGINS, socket=vici, ha=_HA if has_ha else "") + f"{more}\n"
    )
    (directory / "swanctl.conf").write_text(swanctl)
    environment = {**os.environ, "STRONGSWAN_CONF": str(settings), "SWANCTL_DIR": str(directory)}
    start = f"mount --bind {run} /run && ip link set lo up && exec {CHARON}"
    with subprocess.Popen(
        ["unshare", "--mount", "--net", "sh", "-c", start],
        env=environment,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    ) as charon:
        try:
            load = ["swanctl", "--load-all", "--noprompt", "--uri", f"unix://{vici}"]
            deadline_s = time.monotonic() + 20
            while subprocess.run(load, env=environment, capture_output=True, check=False).returncode != 0:
                assert charon.poll() is None, "charon has ended"
                assert time.monotonic() < deadline_s, "charon does not answer"
                time.sleep(0.05)
            yield vici
        finally:
            charon.terminate()


@contextmanager
def running_starter(
    directory: Path, ipsec_conf: str, *, secrets: str = "", ha_settings: str = ""
) -> Iterator[Path]:
    """Start charon through starter, as `ipsec start` does. Yields its VICI socket.

    The files are in `directory`: point STRONGSWAN_CONF at its strongswan.conf to read them.
    """
    run = directory / "run"
    run.mkdir()
    vici = run / "charon.vici"
    settings = directory / "strongswan.conf"
    plugins = f"stroke {{ secrets_file = {directory}/ipsec.secrets }}\n{_HA}\nha {{ {ha_settings} }}"
    settings.write_text(_SETTINGS.format(plugins=f"{_PLUGINS} stroke updown", socket=vici, ha=plugins))
    # starter loads connections in order, so this one shows that all are loaded.
    (directory / "ipsec.conf").write_text(f"{ipsec_conf}\n{_LAST_CONN}")
    (directory / "ipsec.secrets").write_text(secrets)
    start = (
        f"mount --bind {run} /run && ip link set lo up && "
        f"exec {CHARON.with_name('starter')} --nofork --conf {directory}/ipsec.conf"
    )
    with subprocess.Popen(
        ["unshare", "--mount", "--net", "sh", "-c", start],
        env={**os.environ, "STRONGSWAN_CONF": str(settings)},
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
    ) as starter:
        try:
            ask = ["swanctl", "--list-conns", "--uri", f"unix://{vici}"]
            deadline_s = time.monotonic() + 20
            while b"last:" not in subprocess.run(ask, capture_output=True, check=False).stdout:
                assert starter.poll() is None, "starter has ended"
                assert time.monotonic() < deadline_s, "charon has not loaded ipsec.conf"
                time.sleep(0.05)
            yield vici
        finally:
            starter.terminate()
