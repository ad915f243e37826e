"""What an operator may type to mean a client, and what means another one."""

from ipaddress import IPv4Address, IPv6Address
from random import Random

import msgspec
import pytest

from gossipsa.cli.demo.client_states import invent_client
from gossipsa.core.inspection.client_search import ClientSearch, names_of, numbers_of, traces_of
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import Identity
from gossipsa.wire.codec import encode

GATEWAY = Endpoint(IPv4Address("192.0.2.1"), 4500)
DN = (
    bytes.fromhex("3020310b3009060355040613024445")
    + bytes.fromhex("3111300f0603550403")
    + b"\x0c\x08Notebook"
)


# Seeded, as each worker of pytest-xdist has to collect the same tests.
RANDOM = Random(1)


def client(identity: Identity, *virtual: IPv4Address | IPv6Address):
    made, state = invent_client(
        index=0, client=Endpoint(IPv4Address("203.0.113.7"), 4500), gateway=GATEWAY, draw=RANDOM.randbytes
    )
    ike_sa = msgspec.structs.replace(state.ike_sa, remote_identity=identity, virtual_addresses=virtual)
    return made, ike_sa


def is_adopted(text, made, ike_sa) -> bool:
    search = ClientSearch(text)
    matches = search.matches(names_of(ike_sa), numbers=numbers_of(made, ike_sa))
    # What is found must leave its trace in what is looked at first, encoded or not.
    for data in (traces_of(made, ike_sa), encode([made, ike_sa])):
        assert search.leaves_trace_in(data) or not matches
    return matches


MAIL = client(Identity(3, b"Alice.Smith@Example.org"), IPv4Address("10.99.0.5"), IPv6Address("2001:db8::5"))
CERTIFICATE = client(Identity(9, DN), IPv4Address("10.99.0.6"))
HOST = client(Identity(2, b"notebook.example.org"), IPv4Address("10.99.0.7"))

UMLAUT = client(Identity(3, "Müller@example.org".encode()))
ROUTER = client(Identity(9, bytes.fromhex("30133111300f06092a864886f70d01090216027231")))
KEY_ID = client(Identity(11, bytes.fromhex("0badcafe")))


@pytest.mark.parametrize(
    ("text", "wanted"),
    [
        ("alice.smith@example.org", MAIL),
        (" ALICE.SMITH ", MAIL),
        ("10.99.0.5", MAIL),
        ("2001:DB8:0::5", MAIL),
        ("203.0.113.7", MAIL),
        (MAIL[0].hex(), MAIL),
        (MAIL[0].hex()[:12], MAIL),
        (MAIL[1].spis.responder.hex(), MAIL),
        ("C=DE, CN=Notebook", CERTIFICATE),
        ("notebook", CERTIFICATE),
        ("notebook", HOST),
        ("MÜLLER", UMLAUT),
        ("0x0badcafe", KEY_ID),
        ("0b:ad:ca:fe", KEY_ID),
        ("M??ller@example.org", UMLAUT),
        ("branch1", client(Identity(11, b"branch1"))),
        ("0x6272616e636831", client(Identity(11, b"branch1"))),
        (r"dave\xa0x", client(Identity(2, "dave\u00a0x".encode()))),
        ("straße", client(Identity(2, "straße".encode()))),
        ("2001:db8:0::9", client(Identity(2, b"2001:db8:0::9"))),
        ("unstructuredName=r1", ROUTER),
        ("2a864886f70d010902=r1", ROUTER),
    ],
)
def test_client_is_found_by_what_people_call_it(text, wanted):
    assert is_adopted(text, *wanted)


@pytest.mark.parametrize(
    "text", ["", " ", "alic", "example.org", "10.99.0", "10", "10.99.0.50", "@", MAIL[0].hex()[:4]]
)
def test_part_of_a_name_means_nobody(text):
    assert not any(is_adopted(text, *other) for other in (MAIL, CERTIFICATE, HOST))
