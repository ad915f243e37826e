from gossipsa.daemon.doctor._hashing_check import check_policy_hashing

BITS = "charon.plugins.kernel-netlink.spdh_thresh.ipv4.lbits"


def test_many_clients_on_an_older_kernel_need_hashed_policies() -> None:
    (finding,) = check_policy_hashing({}, ike_sas=1_000, kernel="6.1.0-28-amd64")
    assert f"{BITS} = 0" in finding.remedy
    assert not [*check_policy_hashing({}, ike_sas=999, kernel="6.1.0")]
    assert not [*check_policy_hashing({}, ike_sas=1_000, kernel="6.12.3")]
    assert not [*check_policy_hashing({BITS: "0"}, ike_sas=1_000, kernel="6.1.0")]
