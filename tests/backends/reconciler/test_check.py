"""What a gateway reports of clients that it may have to take over."""

from ipaddress import IPv4Address

from msgspec.structs import replace

from gossipsa.core.model.effects import (
    CheckClients,
)
from gossipsa.errors import IkeDaemonError, IkeDaemonUnavailableError
from gossipsa.ipsec.traffic_selector import TrafficSelector
from tests.backends.reconciler.bench import Bench
from tests.daemon.recorders import (
    make_client,
)


async def test_each_client_is_answered_for_by_whoever_refuses_it_first(bench: Bench, autojump_clock) -> None:
    (fit, state), (unfit, other), (wide, everything) = (make_client(seed) for seed in (1, 2, 3))
    whole = TrafficSelector(
        protocol=0,
        from_port=0,
        to_port=65535,
        start=IPv4Address("0.0.0.0"),
        end=IPv4Address("255.255.255.255"),
    )
    (child,) = everything.children
    child = replace(child, local_selectors=(whole,), remote_selectors=(whole,))
    everything = replace(everything, children=(child,))
    bench.ike.unfit[unfit] = IkeDaemonError("no-connection: nobody knows it")

    (checked,) = await bench.do(CheckClients(clients=((fit, state), (unfit, other), (wide, everything))))

    assert dict(checked.reasons) == {
        fit: "",
        unfit: "no-connection: nobody knows it",
        wide: "selectors: both traffic selectors cover all addresses, and the standby's swanctl.conf or "
        "ipsec.conf gives the child no outbound mark or if_id; set one, or narrow local_ts or remote_ts",
    }


async def test_nothing_is_said_for_an_ike_daemon_that_cannot_be_asked(bench: Bench, autojump_clock) -> None:
    client, state = make_client(1)
    bench.ike.unfit[client] = IkeDaemonUnavailableError("it is not there")
    (checked,) = await bench.do(CheckClients(clients=((client, state),)))
    assert checked.reasons == ()
