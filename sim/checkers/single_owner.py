"""Each client has one owner."""

from gossipsa.status import ClientStatus
from sim.checkers.checker import RestChecker
from sim.engine.virtual_clock import MILLISECOND_NS
from sim.world.client import Client
from sim.world.host import Host


class SingleOwner(RestChecker):
    """In a settled mesh, only the gateway that a client talks to owns it, can send to it and routes it."""

    moving_ns = 500 * MILLISECOND_NS
    """During a switchover, a client has two owners for a moment."""

    def settle(self) -> None:
        self.check()
        for client in self.cluster.clients.values():
            own = self.cluster.gateway_of(client)
            routing = [
                host.name
                for host in self.cluster.hosts.values()
                if host is not own
                and host.is_up
                and client.behind in host.kernel.routes()
                # An IKE daemon with an earlier connection of the client cleans up by itself.
                and all(known.name != client.name for known in host.ike_daemon or ())
            ]
            if self.cluster.serves(own, client) and routing:
                raise self.violated(
                    f"{' and '.join(routing)} still announces {client.name}, which {own.name} has"
                )

    def check(self) -> None:
        records = self.cluster.records()
        for client in self.cluster.clients.values():
            owners = [name for name, entry in records[client.name].items() if entry.role == "owner"]
            if len(owners) > 1:
                raise self.violated(f"{' and '.join(owners)} own {client.name}")
            serving = [
                host.name
                for host in self.cluster.hosts.values()
                if self.cluster.serves(host, client) and self._can_send(host, client, records[client.name])
            ]
            if len(serving) > 1:
                raise self.violated(f"{' and '.join(serving)} can send to {client.name}")

    def _can_send(self, host: Host, client: Client, records: dict[str, ClientStatus]) -> bool:
        """Return whether the gateway has the outbound SA of a CHILD_SA that the client still uses.

        An SA in no record does not count. It was negotiated while gossipsa was down, by an IKE daemon that
        then died. Nothing is sent under it, and it expires with its lifetime.
        """
        spis = {sa.id.spi for sa in host.kernel.outbound_sas(client.endpoint.address)}
        readable = {sa.id.spi for sa in client.kernel.sas()}
        recorded = {spi for record in records.values() for spi in record.inbound_spis}
        return host is self.cluster.gateway_of(client) or any(
            child.inbound_spi in spis and child.inbound_spi in readable
            for child in client.session.state.children
            if f"{child.outbound_spi:08x}" in recorded
        )
