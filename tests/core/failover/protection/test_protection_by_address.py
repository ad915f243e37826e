"""A client behind NAT can only be taken over by the gateway that gets its service address."""

from ipaddress import IPv4Address, IPv4Network
from random import Random

import msgspec
import pytest

from gossipsa.core.failover.state.redirect import with_endpoints
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import CheckClients, TakeAddress
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.health.summary import assess
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ikev2.nat_detection import NatCondition
from tests.bench.state.linked_cores import LinkedCores
from tests.client_states import make_client_state

FLOATING = IPv4Address("10.0.0.100")
ADDRESSES = {
    "owner": AddressSettings(own=(FLOATING,)),
    "near": AddressSettings(takes=(IPv4Network(FLOATING),)),
}


def connected(*, refused_by, conditions, dead=(), drained=(), unchecked_by="", unreached=""):
    """Connect a client to the service address. Only `near` can take that address; `far` cannot."""
    cores = LinkedCores(("owner", "near", "far"), cost_ns=50_000, addresses=ADDRESSES)

    def carry_out(step):
        for effect in step.effects:
            if isinstance(effect, CheckClients) and step.name != unchecked_by:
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
    cores.without_streams = {unreached}
    state = make_client_state(Random(1))
    state = with_endpoints(state, local=Endpoint(FLOATING, 4500), remote=state.ike_sa.remote)
    state = msgspec.structs.replace(
        state, ike_sas=(msgspec.structs.replace(state.ike_sa, conditions=conditions),)
    )
    carry_out(cores.give("owner", inputs.ClientChanged(client=ClientId(b"a" * 16), state=state)))
    wait(30 if unchecked_by else 2)
    for name in dead:
        cores.kill(name)
        wait(30)
    for name in drained:
        carry_out(cores.give(name, inputs.DrainRequested(draining=True)))
        wait(2)
    return cores


def client_status(**situation):
    cores = connected(**situation)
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


def test_a_later_standby_of_the_address_does_not_protect_a_client_that_the_first_refuses(monkeypatch):
    monkeypatch.setitem(ADDRESSES, "far", ADDRESSES["near"])
    reasons = [client_status(refused_by=name, conditions=0).unprotected_because for name in ("near", "far")]
    assert sorted(reasons) == ["", "no-connection: it has another name"]


def test_a_later_standby_does_not_protect_a_client_that_the_first_has_not_checked(monkeypatch):
    monkeypatch.setitem(ADDRESSES, "far", ADDRESSES["near"])
    clients = [client_status(refused_by="", unchecked_by=name, conditions=0) for name in ("near", "far")]
    assert sorted(each.unprotected_because.partition(":")[0] for each in clients) == ["", "not-checked"]


def test_a_later_standby_does_not_protect_a_client_of_which_the_first_has_no_copy(monkeypatch):
    monkeypatch.setitem(ADDRESSES, "far", ADDRESSES["near"])
    clients = [client_status(refused_by="", unreached=name, conditions=0) for name in ("near", "far")]
    assert sorted(each.unprotected_because.partition(":")[0] for each in clients) == ["", "not-checked"]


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


@pytest.mark.parametrize(
    ("drained", "holder", "counts", "headline"),
    [
        ((), "near", ({"near": 1}, {}, {}), "1 of 1 local client protected"),
        (("near",), "", ({}, {"redirect-unproven": 1}, {}), "0 of 1 local client protected, 1 relying on"),
        (("near", "far"), "", ({}, {}, {"no-standby": 1}), "0 of 1 local client protected"),
    ],
)
def test_no_move_to_a_drained_standby_is_promised(drained, holder, counts, headline):
    cores = connected(refused_by="", conditions=0, drained=drained)
    owner = cores.cores["owner"]
    cores.give("owner", inputs.ClientsAdopted(clients=(), absent=(), counters=()))
    *_, rehearsal = owner.inspection.rehearse("owner")
    stop = rehearsal.stop
    assert (stop.moved, stop.at_risk, stop.lost) == counts
    assert (stop.safe, stop.addresses) == (not drained, {str(FLOATING): holder})
    owner.inspection.keep_rehearsal(rehearsal)
    assert headline in assess(owner.status(now_ns=cores.now_ns)).summary


def test_client_keeps_its_standby_while_an_update_is_in_flight_but_no_longer():
    cores = connected(refused_by="", conditions=0)
    inspection, client = cores.cores["owner"].inspection, ClientId(b"a" * 16)
    cores.give("owner", inputs.AttachmentGiven(client=client, name="note", value=b"new"))
    (found,) = filter(None, inspection.explain(client.hex(), now_ns=cores.now_ns))
    assert (found.status.acknowledged, found.taker, found.status.redirect_unproven) == (0, "near", False)
    cores.cores["owner"].handle(inputs.TimerDue(), now_ns=cores.now_ns + 2 * 10**9)
    (found,) = filter(None, inspection.explain(client.hex(), now_ns=cores.now_ns))
    assert not found.taker


def test_drained_standbys_of_the_address_do_not_protect_its_clients(monkeypatch):
    """They neither take the address nor redirect its clients."""
    monkeypatch.setitem(ADDRESSES, "far", ADDRESSES["near"])
    cores = connected(refused_by="", conditions=0, drained=("near",))
    for asked in ("owner", "far"):
        *_, rehearsal = cores.cores[asked].inspection.rehearse("owner")
        assert not rehearsal.left
    cores = connected(refused_by="", conditions=0, drained=("near", "far"))
    (client,) = cores.cores["owner"].status(now_ns=cores.now_ns).clients
    assert client.unprotected_because.startswith(f"no-copy: no standby would take over {FLOATING}")
    for asked in ("owner", "near"):
        *_, rehearsal = cores.cores[asked].inspection.rehearse("owner")
        assert (rehearsal.carried, rehearsal.left) == ({}, {"no-copy": 1})
