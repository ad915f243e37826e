"""Reading keepalived.conf."""

from pathlib import Path

from gossipsa.daemon.doctor.keepalived import read_addresses


def test_keepalived_conf_with_includes_parameters_and_conditions(tmp_path: Path) -> None:
    (tmp_path / "more.inc").write_text(
        "vrrp_instance six\n{\n virtual_ipaddress_excluded { 2001:db8::1/64 }\n}"
    )
    (tmp_path / "keepalived.conf").write_text(
        """$NET=192.0.2
        static_ipaddress { 192.0.2.10/24 dev eth0 }
        vrrp_instance wan {
            unicast_peer { 192.0.2.20 }
            virtual_ipaddress {
                ${NET}.100/24  ! the service address
                # 192.0.2.101
                10.0.0.100 dev lan label lan:1
                @north 192.0.2.102
                @^north 192.0.2.103
            }
            interface eth0
        }
        include *.inc
        """
    )
    found = read_addresses(tmp_path / "keepalived.conf", config_id="north", unreadable=[])
    assert [(str(each.address), each.interface, each.instance) for each in found] == [
        ("192.0.2.100", "eth0", "wan"),
        ("10.0.0.100", "lan", "wan"),
        ("192.0.2.102", "eth0", "wan"),
        ("2001:db8::1", "", "six"),
    ]


def test_a_file_that_cannot_be_checked_is_not_taken_for_a_missing_one(tmp_path):
    """A name that is too long fails like a missing permission, and also for root."""
    unchecked, unreadable = tmp_path / ("k" * 300), []
    for file in (unchecked, tmp_path / "missing"):
        assert read_addresses(file, config_id="north", unreadable=unreadable) == []
    assert unreadable == [unchecked]
