"""Where a gateway is reached: where it says, unless that is of a family in which nobody hears it."""

from ipaddress import ip_address

import pytest

from gossipsa.core.mesh.contacts import Contacts
from gossipsa.core.mesh.mesh_message import Gossip, MeshMessage
from gossipsa.core.model.inputs import MeshAddressFound
from gossipsa.core.swim import credentials as statements
from gossipsa.core.swim.messages import Update
from gossipsa.core.swim.refutation import OwnClaim
from gossipsa.identifiers import BootId, Endpoint, GatewayInstance, GatewayName
from tests.hostile.rig import OWN, SECOND, Other, Rig, credentials_of

A = GatewayName("a")
BOOT, LATER = BootId(bytes(16)), BootId(b"\1" * 16)
SAID, ELSEWHERE, OTHER_FAMILY = (
    Endpoint(ip_address(address), 7946) for address in ("192.0.2.1", "198.51.100.1", "2001:db8::1")
)


def test_a_gateway_is_reached_where_it_says() -> None:
    contacts = Contacts((), ())
    assert contacts.endpoint(A, (BOOT, SAID)) == SAID
    contacts.heard(GatewayInstance(A, BOOT), ELSEWHERE)
    assert contacts.endpoint(A, (BOOT, SAID)) == SAID
    contacts.heard(GatewayInstance(A, LATER), ELSEWHERE)
    assert contacts.endpoint(A, (BOOT, SAID)) == ELSEWHERE


def test_a_gateway_of_both_families_is_reached_in_the_one_in_which_it_is_heard() -> None:
    contacts = Contacts((), ())
    contacts.heard(GatewayInstance(A, BOOT), OTHER_FAMILY)
    assert contacts.endpoint(A, (BOOT, SAID)) == OTHER_FAMILY
    contacts.heard(GatewayInstance(A, BOOT), SAID)
    assert contacts.endpoint(A, (BOOT, SAID)) == SAID


def test_a_gateway_that_moves_says_so_under_its_signature() -> None:
    credentials = credentials_of("own")
    own = OwnClaim(
        name=credentials.name, boot=BOOT, endpoint=SAID, metadata=b"", credentials=credentials, accusers_max=1
    )
    first = own.update()
    assert not own.move_to(SAID)
    assert own.move_to(ELSEWHERE)
    moved = own.update()
    assert (moved.address, moved.port) == (ELSEWHERE.address.packed, ELSEWHERE.port)
    assert moved.incarnation > first.incarnation
    assert credentials.verify(credentials.name, statements.own_words(moved), moved.signature)


def test_everybody_hears_of_another_address(monkeypatch: pytest.MonkeyPatch) -> None:
    told: list[Update] = []

    def listen(other: Other, message: MeshMessage) -> list[Gossip]:
        if isinstance(message, Gossip):
            told.extend(update for update in message.packet.updates if update.member == OWN)
        return answer(other, message)

    answer = Other.replies
    monkeypatch.setattr(Other, "replies", listen)
    rig = Rig()
    rig.join()
    rig.pass_time(SECOND)
    told.clear()
    rig.feed(MeshAddressFound(address=ELSEWHERE.address))
    rig.pass_time(SECOND)
    assert {update.address for update in told} == {ELSEWHERE.address.packed}
    assert rig.reports["mesh-address-changed"] == 1
