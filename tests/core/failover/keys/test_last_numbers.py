"""Only a gateway that can have served a client makes its owner skip sequence numbers."""

from gossipsa.core.gateway import Gateway
from gossipsa.core.model.failover_messages import CloseWindows
from gossipsa.core.model.replication_messages import CounterUpdate
from gossipsa.ipsec.security_association import SaCounters
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule


def test_counters_of_an_uninvolved_gateway_are_ignored():
    cores = {}

    def make_core(**arguments):
        core = cores[arguments["keyring"].name] = Gateway(**arguments)
        return core

    schedule = parse_schedule("g2 c1; 0 quirk c1 no-rekey; 500 crash g1 +3000")
    assert run_schedule(schedule, 2, make_core=make_core).violation is None
    (status,), ceilings = cores["g2"].client_statuses(), cores["g2"]._clients._parts.ceilings
    context = ceilings._contexts.ours(bytes.fromhex(status.client))
    (key,) = context.record.keys
    counters = SaCounters(outbound_spi=key.outbound_spi, inbound_spi=256, sent=key.ceiling + 1, received=0)
    update = CounterUpdate(client=context.client, epoch=context.record.epoch, counters=(counters,))
    for sender, is_heard in (("g3", False), ("g1", True)):
        ceilings.hear_last_numbers(CloseWindows(updates=(update,)), now_ns=0, sender=sender)
        assert (context.record.ceiling_of(key.outbound_spi) > key.ceiling) == is_heard
