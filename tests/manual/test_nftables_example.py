"""The nftables file as operators use it: loaded, changed, loaded again. In a network namespace of its own."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

EXAMPLE = Path(__file__).parents[2] / "examples" / "gossipsa.nftables"

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or shutil.which("nft") is None, reason="needs root and the package nftables"
)


def ruleset_after(*files: Path) -> str:
    load = " && ".join(f"nft -f {file}" for file in files)
    shell = f"{load} && nft list ruleset"
    done = subprocess.run(
        ["unshare", "--net", "sh", "-c", shell], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_loading_it_again_changes_nothing_and_forgets_removed_addresses(tmp_path: Path) -> None:
    once = ruleset_after(EXAMPLE)
    assert once.count("th dport 7946 drop") == 1
    assert "2001:db8::30" in once
    assert ruleset_after(EXAMPLE, EXAMPLE) == once

    changed = tmp_path / "changed"
    changed.write_text(EXAMPLE.read_text().replace(", 192.0.2.30", "").replace(", 2001:db8::30", ""))
    after = ruleset_after(EXAMPLE, changed)
    assert "192.0.2.30" not in after
    assert "2001:db8::30" not in after
    assert "192.0.2.20" in after


def test_mesh_port_is_open_to_gateways_of_both_families_alone(tmp_path: Path) -> None:
    """With the loopback interface as the network, whose addresses are gateways and strangers."""
    rules = tmp_path / "rules"
    rules.write_text(
        EXAMPLE.read_text().replace("192.0.2.10", "127.0.0.10").replace("2001:db8::10", "fd00::10")
    )
    script = """
import socket, subprocess, sys
subprocess.run("ip link set lo up; ip address add fd00::10/128 dev lo nodad; "
               "ip address add fd00::66/128 dev lo nodad; nft -f " + sys.argv[1], shell=True, check=True)
for family, own, sources in (
    (socket.AF_INET, "127.0.0.1", ("127.0.0.10", "127.0.0.66")),
    (socket.AF_INET6, "::1", ("fd00::10", "fd00::66")),
):
    with socket.socket(family, socket.SOCK_DGRAM) as mesh:
        mesh.bind((own, 7946))
        mesh.settimeout(0.2)
        for source in sources:
            with socket.socket(family, socket.SOCK_DGRAM) as gateway:
                gateway.bind((source, 0))
                gateway.sendto(b"hello", (own, 7946))
            try:
                print(source, mesh.recv(10).decode())
            except TimeoutError:
                print(source, "nothing")
"""
    done = subprocess.run(
        ["unshare", "--net", "python3", "-c", script, str(rules)], capture_output=True, text=True, check=False
    )
    assert done.stdout.split("\n") == [
        "127.0.0.10 hello",
        "127.0.0.66 nothing",
        "fd00::10 hello",
        "fd00::66 nothing",
        "",
    ], done.stderr
