"""Planted bugs that concern service addresses: duplicate holders, and late or lost addresses."""

from typing import Any

from msgspec.structs import replace

from gossipsa.backends.reconciler.numbers import _Key
from gossipsa.core.addresses.paths import PathProbes
from gossipsa.core.addresses.service_addresses import ServiceAddresses
from gossipsa.core.addresses.states import AddressEvent, AddressState
from gossipsa.core.addresses.vacancies import Vacancies
from gossipsa.core.failover.keys.numbers import TakeoverNumbers
from gossipsa.core.model.inputs import AddressesThere
from sim.addresses import service_cluster
from sim.mutations import drivers
from sim.mutations.mutation import Mutation, both, patched, planted

_KILL = "g3 c3; 0 service route; 500 crash g1 +9000"
_KILL_OF_MANY = "g2 c8; 0 service route; 500 crash g1 +30000"
_MESH_CUT = "g3 c3; 0 service route; 500 cutoff g1 mesh,stream +5000"
_CUT_OFF = "g3 c3; 0 service route; 500 cutoff g1 all +5000"
_NEW_OWNER_RESTARTS = "g3 c2; 0 service route; 500 crash g1 +39000; 3500 crash g2 +150"
_CONNECT_TO_NEW_OWNER = (
    "g3 c3; 0 service route; 0 oneway g2,g3 c1 ike +7900; 300 crash g1 +30000; 8000 reconnect c1 g2"
)
_LINGERS = "g3 c3; 0 service route; 400 linger g1 +4000; 500 cutoff g1 all +6000"
_FORWARDS = "g2 c1; 0 service lan; 0 forward 64; 0 defer 4000; 0 arm; 100 crash g1 +5000"
_FIRE = ServiceAddresses._fire


def _never_yield(addresses: ServiceAddresses, known: Any, event: AddressEvent, now_ns: int) -> None:
    # Only g1: two such gateways would correct each other endlessly, which takes minutes to simulate.
    # Nor does it pass the address on, as it would once the probes go to the other holder.
    yields = known.state is AddressState.HELD and event in (AddressEvent.CLAIMED, AddressEvent.PASSED)
    if not (yields and addresses._me.gateway == "g1"):
        _FIRE(addresses, known, event, now_ns)


def _in_one_place(**fields: Any) -> AddressesThere:
    return replace(AddressesThere(**fields), is_in_one_place=True)


MUTATIONS = (
    Mutation(
        name="address_of_the_living",
        summary="standbys send no liveness probe to a service address",
        where=_MESH_CUT,
        checker="BystandersStay",
        plant=lambda: planted(make_driver=drivers.NoQuestions),
    ),
    Mutation(
        name="address_held_by_two",
        summary="neither of two holders gives up a service address",
        where=_CUT_OFF,
        checker="AddressesAreHeldOnce",
        plant=lambda: patched(ServiceAddresses, "_fire", _never_yield),
    ),
    Mutation(
        name="address_lost",
        summary="no gateway takes over an address that its holder lost in a quick reboot",
        where=_NEW_OWNER_RESTARTS,
        checker="AddressesAreHeldOnce",
        plant=lambda: patched(Vacancies, "_is_left_to_us", lambda *_: False),
    ),
    Mutation(
        name="address_left_without_sas",
        summary="a gateway that gives an address up keeps the SAs of its clients",
        where=_CUT_OFF,
        checker="SingleOwner",
        plant=lambda: planted(make_driver=drivers.Greedy),
    ),
    Mutation(
        name="way_not_tried",
        summary="clients are redirected from a service address without a path probe",
        where=_LINGERS,
        checker="NoDismissal",
        plant=lambda: patched(PathProbes, "is_open", lambda *_: True),
    ),
    Mutation(
        name="packets_not_heard",
        summary="the holder does not listen for clients that ignore path probes",
        where=_KILL_OF_MANY,
        checker="ClientsAreServed",
        plant=lambda: planted(make_driver=drivers.Deaf),
    ),
    Mutation(
        name="address_from_zero",
        summary="the new holder of an address installs SAs with sequence numbers at zero",
        where=_KILL,
        checker="NumbersAreUsedOnce",
        plant=lambda: planted(make_driver=drivers.FromZero),
    ),
    Mutation(
        name="address_answers_at_once",
        summary="the new holder of an address sends ESP before its clients have answered",
        where=_LINGERS,
        checker="NoSendingBeforeAnswer",
        plant=lambda: planted(make_driver=drivers.NoBlock),
    ),
    Mutation(
        name="forwarding_without_proof",
        summary="the new holder of a routed address sends ESP as if that address were in one place",
        where="g2 c1; 0 service route; 0 defer 4000; 0 arm; 0 oneway g2 c1 ike +4000; 100 crash g1 +5000",
        checker="NoSendingBeforeAnswer",
        plant=lambda: patched(service_cluster, "AddressesThere", _in_one_place),
        first_seed=2,
    ),
    Mutation(
        name="forwarded_numbers_reused",
        summary="a client that roams before it answers is reinstalled with the numbers that it was just sent",
        where=f"{_FORWARDS}; 100 oneway g2 c1 ike +3000; 2500 roam c1",
        checker="NumbersAreUsedOnce",
        plant=lambda: both(patched(TakeoverNumbers, "spend", lambda *_: None), patched(_Key, "spent", 0)),
        first_seed=2,
    ),
    Mutation(
        name="address_without_policies",
        summary="releasing a client deletes the policies that it needs at another local address",
        where=_CONNECT_TO_NEW_OWNER,
        checker="NothingLeavesUnsealed",
        plant=lambda: planted(make_driver=drivers.Careless),
    ),
)
