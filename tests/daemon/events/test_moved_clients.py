"""The log names the user and the virtual IP of a client that moves."""

import json
import re
from ipaddress import ip_address
from random import Random

from msgspec.structs import replace

from gossipsa.core.failover.state.client_label import client_label
from gossipsa.core.model.effects import Report
from gossipsa.daemon.config import LogConfiguration
from gossipsa.ipsec.security_association import Identity
from tests.client_states import make_client_state
from tests.daemon.events.test_event_log import _lines_of
from tests.daemon.features.history.test_running_mesh import run
from tests.daemon.test_three_gateways import CLIENTS, running_mesh, until


async def test_planned_move_and_failover_name_each_client(tmp_path):
    def details(event):
        text = "".join(host.events.getvalue() for host in mesh.hosts)
        return set(re.findall(f'event={event} .* detail="(.*)"', text))

    async with running_mesh(tmp_path) as mesh:
        clients = (await mesh.hosts[0].ask({"op": "status"}))["clients"]
        labels = {
            f"virtual IP {each['virtual_addresses'][0]}, identity {each['identity']}" for each in clients
        }
        assert len(labels) == CLIENTS
        assert await run(mesh.hosts[0], "rehearse", "--for-real", "client-0001.demo") == 0
        await mesh.cut_power(0)

        async def all_are_named():
            return details("client-moved") == labels

        await until(all_are_named)
        assert details("client-handed-over") == {each for each in labels if "client-0001" in each}


def test_identity_stays_text():
    ike_sa = replace(
        make_client_state(Random(1)).ike_sa,
        virtual_addresses=(ip_address("10.9.0.1"), ip_address("fd00::1")),
        remote_eap_identity=Identity(2, '" level=error\n<0>\x1b[2J\u202e'.encode() + b"x" * 4_000),
    )
    (line,) = _lines_of(LogConfiguration(), Report(event="client-moved", detail=client_label(ike_sa)))
    assert line.isprintable()
    assert len(line) < 500
    detail = json.loads(line.partition(" detail=")[2])
    assert detail.startswith('virtual IP 10.9.0.1, virtual IP fd00::1, identity " level=error\\n<0>')
