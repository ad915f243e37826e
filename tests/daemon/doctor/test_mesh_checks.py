"""Gateways that do not agree, and a mesh in which something is missing."""

import msgspec

from gossipsa.daemon.doctor.comparison import compare
from gossipsa.daemon.doctor.mesh_checks import check_mesh, check_paths
from gossipsa.findings import ConnectionDigest, GatewayDigest
from gossipsa.status import ClientStatus, GatewayStatus, Happening, IdentityStatus, MemberStatus

DAY_S = 86_400
NOW_S = 1_800_000_000
SALES = ConnectionDigest(ike_version="IKEv2", children={"net": "TUNNEL"})
DIGEST = GatewayDigest(
    unix_s=NOW_S,
    charon_version="5.9.8",
    connections={"sales": SALES},
    pools={"clients": "10.99.1.1-10.99.1.254"},
    algorithms=("AES_CBC", "AES_GCM_16"),
)
ALIVE = MemberStatus(
    name="b",
    state="alive",
    boot="00",
    incarnation=0,
    round_trip_ms=1.0,
    heard_ms_ago=1.0,
    site="",
    zone="",
    address="192.0.2.2:7946",
    level=2,
    ends_s=NOW_S + 300 * DAY_S,
)
STATUS = GatewayStatus(
    name="a",
    boot="00",
    identity=IdentityStatus(
        mesh="m",
        site="",
        zone="",
        serial="",
        ends_s=NOW_S + 300 * DAY_S,
        ends_in_s=300 * DAY_S,
        trust_version=1,
    ),
    members=(ALIVE,),
    clients=(),
    copies={},
    counts={},
)


def differences(**changes: object) -> list[tuple[str, str]]:
    """Between `a` and a `b` that differs in these, and has a pool of its own."""
    other = msgspec.structs.replace(DIGEST, **{"pools": {"clients": "10.99.2.0/24"}, **changes})
    return [(finding.gateway, finding.cause) for finding in compare({"a": DIGEST, "b": other}, own="a")]


def test_gateways_that_agree_have_no_findings() -> None:
    assert differences() == []
    assert list(check_mesh(STATUS)) == []


def test_what_one_gateway_lacks_is_named_with_that_gateway() -> None:
    ((gateway, cause),) = differences(connections={})
    assert (gateway, cause[:30]) == ("b", "lacks connection 'sales' of a,")
    ((gateway, cause),) = differences(connections={"sales": SALES, "it": SALES})
    assert (gateway, cause[:21]) == ("", "lacks connection 'it'")
    ((gateway, cause),) = differences(connections={"sales": ConnectionDigest()})
    assert (gateway, "has no child 'net'" in cause) == ("b", True)
    ((gateway, cause),) = differences(algorithms=("AES_CBC",))
    assert (gateway, cause[:24]) == ("b", "charon lacks AES_GCM_16,")


def test_pools_with_addresses_in_common_and_clocks_apart_are_found() -> None:
    ((_, cause),) = differences(pools={"other": "10.99.1.200-10.99.3.1"})
    assert "such as 10.99.1.200: two clients can get one address" in cause
    ((gateway, cause),) = differences(unix_s=NOW_S - 90.0)
    assert (gateway, cause) == ("b", "its clock is 90 s behind that of a")


def test_shorter_packets_at_one_gateway_are_found() -> None:
    here = msgspec.structs.replace(DIGEST, mtu=1500)
    there = msgspec.structs.replace(GatewayDigest(unix_s=NOW_S), mtu=1400)
    (found,) = compare({"a": here, "b": there, "older": GatewayDigest(unix_s=NOW_S)}, own="a")
    assert (found.gateway, found.cause[:58]) == (
        "b",
        "its interface has an MTU of 1400, compared with 1500 on a:",
    )
    event = Happening(number=1, ago_s=1.0, event="stream-stuck", own="a", gateway="b")
    (found,) = check_paths([event, event, msgspec.structs.replace(event, event="gateway-alive")])
    assert (found.gateway, found.cause[:13]) == ("a", "the path to b")


def test_gateway_without_charon_is_compared_by_its_clock_alone() -> None:
    silent = GatewayDigest(unix_s=NOW_S)
    assert list(compare({"a": DIGEST, "b": silent}, own="a")) == []


def test_mesh_is_judged_by_the_status() -> None:
    ending = msgspec.structs.replace(ALIVE, ends_s=NOW_S + 9 * DAY_S, closed=("stream",))
    failed = msgspec.structs.replace(ALIVE, name="c", state="failed")
    client = ClientStatus(
        client="00",
        role="owner",
        owner="a",
        epoch="",
        sequence=0,
        remote="",
        virtual_addresses=(),
        children=1,
        replicas=(),
        acknowledged=0,
        refusals={"b": "no-child: connection 'sales' of charon has no child named 'net'"},
    )
    status = msgspec.structs.replace(STATUS, members=(ending, failed), clients=(client, client))
    assert [(finding.gateway, finding.cause) for finding in check_mesh(status)] == [
        ("b", "is up, but TCP between a and b is blocked"),
        ("c", "down or unreachable"),
        ("b", "the mesh identity expires in 9 days; the mesh then excludes the gateway"),
        ("b", "cannot take over 2 clients of a: connection 'sales' of charon has no child named 'net'"),
    ]
    (alone,) = check_mesh(msgspec.structs.replace(STATUS, members=()))
    assert alone.severity == "problem"
