from gossipsa.daemon.doctor.many_clients_checks import (
    check_policy_hashing,
    check_route_dumps,
    check_route_events,
)

BITS = "charon.plugins.kernel-netlink.spdh_thresh.ipv4.lbits"


def test_many_clients_on_an_older_kernel_need_hashed_policies() -> None:
    (finding,) = check_policy_hashing({}, ike_sas=1_000, kernel="6.1.0-28-amd64")
    assert f"{BITS} = 0" in finding.remedy
    assert not [*check_policy_hashing({}, ike_sas=999, kernel="6.1.0")]
    assert not [*check_policy_hashing({}, ike_sas=1_000, kernel="6.12.3")]
    assert not [*check_policy_hashing({BITS: "0"}, ike_sas=1_000, kernel="6.1.0")]


def test_many_clients_need_a_decision_on_route_events() -> None:
    (finding,) = check_route_events({}, ike_sas=1_000)
    assert "charon.process_route = no" in finding.remedy
    assert not [*check_route_events({}, ike_sas=999)]
    assert not [*check_route_events({"charon.process_route": "yes"}, ike_sas=1_000)]


def test_many_clients_need_route_lookups_without_a_dump() -> None:
    (finding,) = check_route_dumps({}, ike_sas=1_000)
    assert "kernel-netlink.fwmark = !" in finding.remedy
    assert not [*check_route_dumps({}, ike_sas=999)]
    assert not [*check_route_dumps({"charon.install_routes": "no"}, ike_sas=1_000)]
