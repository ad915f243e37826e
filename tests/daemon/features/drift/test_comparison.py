"""Which settings may differ between two gateways."""

import pytest
from msgspec.structs import replace

from gossipsa.daemon.features.drift.comparison import differences
from gossipsa.daemon.features.drift.inventory import CONNECTION, PLUGIN, POOL, SECRET, Inventory

SERVICE, A, B = "192.0.2.100", "192.0.2.1", "192.0.2.2"
FAR, UNRELATED = {"site": "far"}, {"addresses": ()}


def inventory(own, kind, settings, **fields):
    items = {CONNECTION: {"x": {"local.id": ("vpn",)}}}
    items[kind] = {"x": {key: tuple(text.split()) for key, text in settings.items()}}
    return replace(Inventory(addresses=(SERVICE,), own=(own,), loaded=items), **fields)


@pytest.mark.parametrize(
    ("kind", "key", "texts", "second", "matters"),
    [
        (CONNECTION, "proposals", ("aes128", "aes256"), FAR, True),
        (CONNECTION, "proposals", ("aes128", "aes256"), {"ignore": ("connection x: prop*",)}, False),
        (CONNECTION, "net.local_ts", (A, B), {}, False),
        (CONNECTION, "net.local_ts", (A, ""), {}, True),
        (CONNECTION, "net.local_ts", (A, SERVICE), {}, True),
        (CONNECTION, "net.local_ts", (SERVICE, B), {}, True),
        (CONNECTION, "local_addrs", (SERVICE, "%any"), {}, False),
        (CONNECTION, "local_addrs", (SERVICE, B), {}, True),
        (CONNECTION, "local.certs", ("a", "b"), {}, False),
        (CONNECTION, "remote.certs", ("a", "b"), {}, True),
        (CONNECTION, "local.id", ("a", "b"), {}, True),
        (CONNECTION, "local.id", ("a", "b"), UNRELATED, False),
        (CONNECTION, "remote.id", ("a", "b"), UNRELATED, True),
        (CONNECTION, "local.auth", ("a", "b"), UNRELATED, True),
        (CONNECTION, "dns", ("a", "b"), {}, True),
        (CONNECTION, "dns", ("a", "b"), FAR, False),
        (PLUGIN, "server", ("a", "b"), FAR, False),
        (POOL, "addrs", ("10.1.0.0/24", "10.2.0.0/24"), {}, True),
        (POOL, "addrs", ("10.1.0.0/24", "10.2.0.0/24"), FAR, False),
        (POOL, "addrs", ("10.2.0.0/24", "10.1.0.0/24"), {"zone": "other"}, False),
        (POOL, "addrs", ("10.1.0.0/24", "10.1.0.0/25"), FAR, True),
        (POOL, "addrs", ("10.1.0.0/24", "10.1.0.0/25"), UNRELATED, False),
        (SECRET, "id", ("vpn", B), {}, False),
    ],
)
def test_setting_differs_only_if_a_client_would_notice(kind, key, texts, second, matters):
    gateways = {"a": inventory(A, kind, {key: texts[0]}), "b": inventory(B, kind, {key: texts[1]}, **second)}
    assert [each.item for each in differences(gateways)] == [f"{kind} x: {key}"] * matters


@pytest.mark.parametrize(("addrs", "count"), [("10.1.0.0/24", 1), ("10.2.0.0/24", 0)])
def test_pool_that_two_sites_share_needs_the_same_attributes(addrs, count):
    one = inventory(A, POOL, {"addrs": "10.1.0.0/24", "dns": "a"})
    assert len(differences({"a": one, "b": inventory(B, POOL, {"addrs": addrs, "dns": "b"}, **FAR)})) == count


def test_values_of_a_secret_are_not_shown():
    (found,) = differences(
        {"a": inventory(A, SECRET, {"id": "hunter2"}), "b": inventory(B, SECRET, {"id": "x"})}
    )
    assert found.detail == "differs (a versus b)"
