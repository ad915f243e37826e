"""A client behind NAT can only be taken over by the gateway that gets its service address."""

from ipaddress import IPv4Address, IPv4Network
from random import Random

import msgspec
import pytest

from gossipsa.core.failover.redirect import with_endpoints
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import CheckClients, TakeAddress
from gossipsa.core.model.settings import AddressSettings
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ikev2.nat_detection import NatCondition
from tests.bench.state.linked_cores import LinkedCores
from tests.client_states import make_client_state

FLOATING = IPv4Address("10.0.0.100")
ADDRESSES = {
    "owner": AddressSettings(own=(FLOATING,)),
    "near": AddressSettings(takes=(IPv4Network(FLOATING),)),
}


def client_status(*, refused_by, conditions, dead=()):
    """Connect a client to the service address. Only `near` can take that address; `far` cannot."""
    cores = LinkedCores(("owner", "near", "far"), cost_ns=50_000, addresses=ADDRESSES)

    def carry_out(step):
        for effect in step.effects:
            if isinstance(effect, CheckClients):
                reason = "no-connection: it has another name" if step.name == refused_by else ""
                reasons = tuple((client, reason) for client, _ in effect.clients)
                carry_out(cores.give(step.name, inputs.ClientsChecked(reasons=reasons)))
            elif isinstance(effect, TakeAddress):
                carry_out(cores.give(step.name, inputs.AddressTaken(address=effect.address)))

    def wait(seconds):
        for step in cores.run(for_ns=seconds * 10**9):
            carry_out(step)

    wait(1)
    for name in ADDRESSES:
        carry_out(
            cores.give(
                name,
                inputs.AddressesThere(
                    addresses=(FLOATING,) * (name == "owner"), counters=(1,) * (name == "owner")
                ),
            )
        )
    wait(10)
    state = make_client_state(Random(1))
    state = with_endpoints(state, local=Endpoint(FLOATING, 4500), remote=state.ike_sa.remote)
    state = msgspec.structs.replace(
        state, ike_sas=(msgspec.structs.replace(state.ike_sa, conditions=conditions),)
    )
    carry_out(cores.give("owner", inputs.ClientChanged(client=ClientId(b"a" * 16), state=state)))
    wait(2)
    for name in dead:
        cores.kill(name)
        wait(30)
    (client,) = cores.cores["owner"].status(now_ns=cores.now_ns).clients
    return client


@pytest.mark.parametrize(
    ("refused_by", "conditions", "reason"),
    [
        ("near", NatCondition.CLIENT_BEHIND_NAT, "behind-nat"),
        ("far", NatCondition.CLIENT_BEHIND_NAT, ""),
        ("near", 0, ""),
    ],
)
def test_the_standby_of_the_address_must_accept_a_client_behind_nat(refused_by, conditions, reason):
    client = client_status(refused_by=refused_by, conditions=conditions)
    assert client.unprotected_because.partition(":")[0] == reason
    assert ("near" in client.unprotected_because) == bool(reason)


def test_without_any_live_standby_the_nat_is_not_blamed():
    client = client_status(refused_by="", conditions=NatCondition.CLIENT_BEHIND_NAT, dead=("near", "far"))
    assert client.unprotected_because.startswith("no-copy: no live standby")
    assert client.nat == ""


def test_without_a_live_standby_for_the_address_the_reason_names_the_address():
    client = client_status(refused_by="", conditions=NatCondition.CLIENT_BEHIND_NAT, dead=("near",))
    assert client.unprotected_because.startswith(f"behind-nat: no live standby can take over {FLOATING}")


@pytest.mark.parametrize(("refused_by", "is_unproven"), [("", False), ("near", True)])
def test_a_client_needs_no_redirect_if_the_standby_of_its_address_accepts_it(refused_by, is_unproven):
    assert client_status(refused_by=refused_by, conditions=0).redirect_unproven == is_unproven
