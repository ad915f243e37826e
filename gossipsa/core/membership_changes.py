"""Connects SWIM to the rest of the core: sends its packets, and passes its events to the other parts."""

from gossipsa.core.clients.clients import Clients
from gossipsa.core.mesh.mesh_message import Gossip
from gossipsa.core.mesh.mesh_port import MeshPort
from gossipsa.core.mesh.mesh_view import MeshView
from gossipsa.core.mesh.trust_keeper import TrustKeeper
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.replica_set import ReplicaSet
from gossipsa.core.swim import outputs as swim_events
from gossipsa.core.swim.outputs import Outputs
from gossipsa.core.swim.swim import Swim
from gossipsa.identifiers import GatewayInstance, GatewayName
from gossipsa.plain_text import plural
from gossipsa.wire.sessions import Channel


class MembershipChanges:
    """Reports and distributes membership changes. Withdraws from the mesh if another host takes our name."""

    def __init__(
        self,
        *,
        swim: Swim,
        mesh: MeshView,
        port: MeshPort,
        replica_set: ReplicaSet,
        trust: TrustKeeper,
        clients: Clients,
        outbox: Outbox,
    ) -> None:
        self._swim = swim
        self._mesh = mesh
        self._port = port
        self._replica_set = replica_set
        self._trust = trust
        self._clients = clients
        self._outbox = outbox
        self.has_news = False
        """True after a membership event that may concern clients. `Gateway` resets it at the end of a run."""
        self._came: list[GatewayName] = []
        """The gateways that became alive since `ReplicaSet` was last notified."""

    def hear(self, sender: GatewayInstance, message: Gossip, *, now_ns: int) -> None:
        """Pass a gossip packet to SWIM, unless its instance ID differs from the authenticated sender's."""
        if message.packet.boot != sender.boot:
            self._outbox.report(
                "message-refused",
                gateway=sender.gateway,
                detail="the message's instance ID is not that of its sender",
            )
            return
        self.take(self._swim.handle(sender.gateway, message.packet, now_ns=now_ns), now_ns=now_ns)

    def join(self, seed: GatewayName, *, now_ns: int) -> None:
        """Join the mesh through a gateway that has introduced itself, unless it is already a live member."""
        if self._mesh.is_live(seed):
            return
        self.take(self._swim.join((seed,), now_ns=now_ns), now_ns=now_ns)

    def expel_dropped(self, *, now_ns: int) -> None:
        """Expel the members whose mesh identity is no longer trusted or has expired."""
        for name, refusal in self._trust.take_dropped():
            self._outbox.report("gateway-expelled", gateway=name, detail=refusal.value)
            self._port.show_trust(name)
            self._port.forget(name)
            self.take(self._swim.expel(name, now_ns=now_ns), now_ns=now_ns)

    def take(self, outputs: Outputs, *, now_ns: int) -> None:
        """Process SWIM's outputs in order: send its packets and distribute its events."""
        for output in outputs:
            if isinstance(output, swim_events.Send):
                channel = Channel.STREAM if output.bulk else Channel.DATAGRAM
                self._port.seal(output.to, Gossip(packet=output.packet), channel, now_ns=now_ns)
            else:
                self.has_news = True
                self._replica_set.members_changed()
                self._handle_event(output, now_ns)
        if self._came:
            # A joining gateway learns of all members at once, so choose replicas once for all of them.
            came, self._came = self._came, []
            self._replica_set.look_at(*came)
        if self._swim.name_lost and not self._port.is_silent:
            self._withdraw_from_mesh(now_ns)

    def _handle_event(self, news: swim_events.Event, now_ns: int) -> None:
        match news:
            case swim_events.MemberJoined(name=name):
                self._outbox.report("gateway-alive", gateway=name)
                self._gateway_alive(name, now_ns)
                if self._swim.joined:
                    # While this gateway itself is joining, its seeds have already announced their lists.
                    self._trust.gateway_joined(name, live=self._swim.live_count)
                self._clients.gateway_joined(name, live=self._swim.live_count)
            case swim_events.MemberRefuted(name=name):
                self._outbox.report("gateway-refuted", gateway=name)
                self._gateway_alive(name, now_ns)
            case swim_events.MemberSuspected(name=name, witnesses=witnesses):
                self._outbox.report(
                    "gateway-suspected", gateway=name, detail=f"reported by {plural(witnesses, 'gateway')}"
                )
                self._clients.gateway_suspected(name, now_ns=now_ns)
            case swim_events.MemberFailed(name=name):
                self._outbox.report("gateway-failed", gateway=name)
                self._clients.gateway_lost(name, now_ns=now_ns)
                self._replica_set.look_at(name)
                if self._trust.is_distrusted:
                    self._stand_down(name, now_ns)
                else:
                    self._clients.gateway_failed(name, now_ns=now_ns)
            case swim_events.MemberLeft(name=name):
                self._outbox.report("gateway-left", gateway=name)
                self._clients.gateway_lost(name, now_ns=now_ns)
                self._replica_set.look_at(name)
                if self._trust.is_distrusted:
                    self._stand_down(name, now_ns)
                else:
                    self._clients.gateway_left(name, now_ns=now_ns)
            case swim_events.MemberRestarted(name=name, old_boot=old_boot, new_boot=boot):
                self._port.supersede_boot(name, old_boot)
                self._outbox.report("gateway-restarted", gateway=name)
                self._clients.gateway_restarted(name, boot, live=self._swim.live_count, now_ns=now_ns)
                self._replica_set.look_at(name)
            case swim_events.MetadataChanged(name=name):
                self._replica_set.look_at(name)
            case swim_events.MemberHalfDead(name=name, closed=closed):
                paths = ", ".join(path.text for path in closed)
                self._outbox.report("gateway-half-dead", gateway=name, detail=f"blocked: {paths}")
                self._replica_set.look_at(name)
            case swim_events.MemberWhole(name=name):
                self._outbox.report("gateway-whole", gateway=name)
                self._replica_set.look_at(name)
            case swim_events.UpdatesRefused(sender=name, count=count):
                self._outbox.report("updates-refused", gateway=name, count=max(count, 1))
            case swim_events.CoordinateRefused(sender=name, reason=reason):
                self._outbox.report("coordinate-refused", gateway=name, detail=reason)
            case swim_events.ClaimsForged(sender=name, count=count):
                self._outbox.report("claims-forged", gateway=name, count=count)
            case swim_events.MemberFlapping(name=name):
                self._outbox.report("gateway-flapping", gateway=name)
            case swim_events.MemberSteady(name=name):
                self._outbox.report("gateway-steady", gateway=name)
            case swim_events.NameClash():
                self._outbox.report(
                    "name-clash",
                    detail="another host uses this gateway's name and mesh identity; if it is a clone, stop "
                    "gossipsa there",
                )
            case swim_events.NameLost():
                self._outbox.report(
                    "name-lost",
                    detail="this gateway left the mesh, because a newer host uses its name; stop gossipsa "
                    "there, then restart it here",
                )
            case swim_events.MemberYielded(name=name, boot=boot):
                self._port.forget_boot(name, boot)
            case swim_events.Stalled(late_ns=late_ns):
                self._outbox.report("stalled", detail=f"the event loop ran {late_ns / 1e6:.0f} ms late")
                self._clients.stalled(late_ns)

    def _stand_down(self, name: GatewayName, now_ns: int) -> None:
        """The mesh has expelled this gateway, so a silent member is not dead: take nothing over from it."""
        self._clients.drop_copies(now_ns=now_ns)
        self._clients.gateway_unreachable(name, now_ns=now_ns)

    def _withdraw_from_mesh(self, now_ns: int) -> None:
        """Stop using the mesh and drop all copies, because a newer host has this gateway's name.

        This gateway's own clients stay served.
        """
        self._clients.drop_copies(now_ns=now_ns)
        for name in self._swim.members:
            self._clients.gateway_lost(name, now_ns=now_ns)
        self._port.fall_silent()
        self._replica_set.choose()

    def _gateway_alive(self, name: GatewayName, now_ns: int) -> None:
        self._clients.gateway_alive(name, now_ns=now_ns)
        self._came.append(name)
