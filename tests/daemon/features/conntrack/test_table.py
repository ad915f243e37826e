"""The kernel's connection tracking table, in a network namespace of the test's own."""

import os
import shutil
import socket
import subprocess
import sys
from contextlib import closing
from ipaddress import ip_address, ip_network
from types import SimpleNamespace

import pytest
import trio
import trio.testing

from gossipsa.backends.addresses.backend import open_backend
from gossipsa.backends.addresses.host import HostAddresses
from gossipsa.backends.addresses.settings import AddressBackendSettings
from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings, open_xfrm_kernel
from gossipsa.backends.netlink.framing import HEADER
from gossipsa.core.model.effects import OwnedClientChanged, OwnershipCause, WriteFlows
from gossipsa.core.model.flows import ICMP, ICMPV6, TCP, TCP_ESTABLISHED, UDP
from gossipsa.core.model.inputs import FlowListingBegan, FlowListingEnded, FlowsChanged
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.features.conntrack import flow_keeper
from gossipsa.daemon.features.conntrack.event_socket import EventSocket
from gossipsa.daemon.features.conntrack.flow_keeper import FlowKeeper
from gossipsa.daemon.features.conntrack.messages import decode_flow
from gossipsa.daemon.features.conntrack.settings import ConnectionSettings
from gossipsa.daemon.features.conntrack.table import ConntrackTable
from gossipsa.identifiers import BootId, ClientId, Epoch
from tests.flow_samples import flow

_INSIDE = "GOSSIPSA_CONNTRACK_TEST"
inside = pytest.mark.skipif(_INSIDE not in os.environ, reason="runs in the namespace of the last test")
_ADDRESSES = {
    4: ("10.99.1.1", "198.51.100.1", "192.0.2.7", "192.0.2.8"),
    6: ("fd99::1", "2001:db8:1::1", "2001:db8::7", "2001:db8::8"),
}
_SET_UP = (
    "ip link set lo up && "
    "nft 'table inet t { chain c { type filter hook output priority 0; ct state new; }; }'"
)
_CONFIGURATION = SimpleNamespace(
    connections=ConnectionSettings(),
    xfrm=object(),
    address_backend=AddressBackendSettings(),
    gateway=SimpleNamespace(addresses=AddressSettings()),
)


@pytest.fixture
async def table():
    with closing(ConntrackTable()) as opened:
        yield opened
        await opened.delete(await opened.listed())


@inside
@pytest.mark.parametrize("has_dnat", [False, True])
@pytest.mark.parametrize("has_snat", [False, True])
@pytest.mark.parametrize(
    ("version", "protocol"), [(4, TCP), (4, UDP), (4, ICMP), (6, TCP), (6, UDP), (6, ICMPV6)]
)
async def test_inside_an_entry_reads_back_as_written(table, version, protocol, has_snat, has_dnat):
    client, server, nat, other = _ADDRESSES[version]
    snat, dnat = (nat, 0x2525) if has_snat else None, other if has_dnat else None
    written = flow(client, server, protocol=protocol, snat=snat, dnat=dnat, mark=7)
    assert await table.write([written]) == []
    assert await table.listed() == [written]
    assert await table.changes() == (FlowsChanged(flows=(written,)), False)
    await table.delete([written])
    assert await table.listed() == []
    changes, _ = await table.changes()
    assert [each.original for each in changes.ended] == [written.original]


@inside
async def test_inside_entries_that_hold_either_tuple_are_replaced(table):
    client, server, nat, _ = _ADDRESSES[4]
    stale = [flow(client, server, 1, snat=(nat, 1000)), flow(client, server, 2, snat=(nat, 2000))]
    unrelated, new = flow(client, server, 3, snat=(nat, 3000)), flow(client, server, 1, snat=(nat, 2000))
    assert await table.write([*stale, unrelated]) == await table.write([new]) == []
    assert set(await table.listed()) == {unrelated, new}


@inside
async def test_inside_a_refused_entry_does_not_stop_the_others(table):
    good = flow(*_ADDRESSES[4][:2])
    echo = flow(*_ADDRESSES[4][:2], protocol=ICMP)
    no_such_type = type(echo)(echo.original[:-2] + b"\xfe\0", echo.reply, True, 0, 0)
    assert len(await table.write([no_such_type, good])) == 1
    assert await table.listed() == [good]


@inside
async def test_inside_a_real_connection_is_reported_while_it_is_open(table):
    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_connection(server.getsockname()), server.accept()[0]:
            (opened,) = (await table.changes())[0].flows
            assert int.from_bytes(opened.original[-2:]) == server.getsockname()[1]
        changes, _ = await table.changes()
    assert (changes.flows, [each.original for each in changes.ended]) == ((), [opened.original])


@inside
@pytest.mark.parametrize("direction", ["", "original", "reply"])
async def test_inside_an_entry_in_a_zone_is_ignored(table, direction):
    chain = f"type filter hook output priority raw; udp dport 9 ct {direction} zone set 5"
    await trio.run_process(["nft", f"table ip zones {{ chain c {{ {chain}; }}; }}"])
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        for port in (9, 10):
            sender.sendto(b"", ("127.0.0.1", port))
    await trio.run_process(["nft", "delete table ip zones"])
    assert [int.from_bytes(each.original[-2:]) for each in await table.listed()] == [10]


@inside
async def test_inside_the_kernel_filters_the_events_of_a_handshake():
    with (
        EventSocket() as events,
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()),
    ):
        event = bytes(await events.receive())
        assert decode_flow(event, HEADER.size, len(event)).tcp_state == TCP_ESTABLISHED
        assert events.receive_nowait() is None
    with closing(ConntrackTable()) as table:
        await table.delete(await table.listed())


@inside
async def test_inside_an_address_waits_until_entries_are_guarded_and_written(table, nursery):
    for command in (
        "link add wan type veth peer name far",
        "link set wan up",
        "link set far up",
        "route add default dev wan",
    ):
        await trio.run_process(["ip", *command.split()])
    told, inputs = trio.open_memory_channel(1_000)
    source, server, *_ = _ADDRESSES[4]
    flows = tuple(flow(source, server, port) for port in range(1, 2_000))
    address = ip_address("192.0.2.1")
    async with open_xfrm_kernel(XfrmSettings()) as kernel:
        keeper = FlowKeeper(_CONFIGURATION, kernel, tell=told.send, report=pytest.fail)
        nursery.start_soon(keeper.run)
        await inputs.receive()
        await trio.testing.wait_all_tasks_blocked()
        keeper.submit(
            WriteFlows(
                client=ClientId(bytes(16)), flows=flows, networks=(ip_network(source),), address=address
            )
        )
        await keeper.written([address])
        assert set(await table.listed()) == set(flows)
        for destination, device in ((source, b"gossipsa-guard"), (server, b"wan")):
            route = await trio.run_process(["ip", "route", "get", destination], capture_stdout=True)
            assert b"dev " + device in route.stdout


@inside
async def test_inside_the_table_is_listed_again_after_a_takeover(nursery, monkeypatch):
    monkeypatch.setattr(flow_keeper, "_CATCH_UP_S", 0.01)
    monkeypatch.setattr(flow_keeper, "_LISTING_PAUSE_S", 3_600)
    told, inputs = trio.open_memory_channel(1_000)
    keeper = FlowKeeper(_CONFIGURATION, None, tell=told.send, report=pytest.fail)
    nursery.start_soon(keeper.run)
    with trio.fail_after(60):
        while await inputs.receive() != FlowListingEnded():
            pass
        await trio.testing.wait_all_tasks_blocked()
        keeper.client_changed(
            OwnedClientChanged(client=bytes(16), before=None, after=None, cause=OwnershipCause.TAKEN_OVER)
        )
        assert await inputs.receive() == FlowListingBegan()


@inside
@pytest.mark.parametrize("by", ["route", "command"])
async def test_inside_nat_addresses_move_with_their_service_address(by, tmp_path):
    service, nat = ip_address("192.0.2.101"), ip_address("203.0.113.1")
    log = tmp_path / "log"
    command = ("/bin/sh", "-c", f'echo "$1 $2" >> {log}', "sh") if by == "command" else ()
    settings = AddressBackendSettings(by=by, interface="lo", command=command, nat={service: (nat,)})
    with closing(HostAddresses()) as host:
        backend = open_backend(settings, host, protocol=118, table=254)
        await backend.take(service, Epoch(1, BootId(bytes(16))))
        assert len(await host.among((service, nat))) == 2
        if by == "route":
            routes = await trio.run_process(["ip", "route", "show", "proto", "118"], capture_stdout=True)
            assert str(nat).encode() in routes.stdout
        await backend.leave(service)
        assert await host.among((service, nat)) == ()
    if by == "command":
        assert log.read_text().splitlines() == [
            f"take {service}",
            f"take {nat}",
            f"leave {nat}",
            f"leave {service}",
        ]


@pytest.mark.skipif(_INSIDE in os.environ, reason="this is the namespace")
@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("nft") is None, reason="needs root and nftables")
def test_in_a_namespace():
    if subprocess.run(["unshare", "--net", "sh", "-c", _SET_UP], capture_output=True, check=False).returncode:
        pytest.skip("this kernel cannot track connections in a namespace")
    tests = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", __file__, "-k", "inside"]
    done = subprocess.run(
        ["unshare", "--net", "sh", "-c", f'{_SET_UP} && exec "$@"', "sh", *tests],
        env=os.environ | {_INSIDE: "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr
    assert "skipped" not in done.stdout
