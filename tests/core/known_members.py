"""A membership whose state a test sets directly."""

from gossipsa.core.model.members import Members
from gossipsa.core.swim.member import MemberState
from gossipsa.identifiers import BootId, GatewayInstance, GatewayName, IpAddress


class KnownMembers(Members):
    """At first, all gateways are alive and healthy."""

    def __init__(self, *instances: GatewayInstance, own: GatewayInstance | None = None) -> None:
        self._own = own
        self.instances = {each.gateway: each for each in instances}
        self.states = dict.fromkeys(self.instances, MemberState.ALIVE)
        self.draining: set[GatewayName] = set()

    def fail(self, instance: GatewayInstance) -> None:
        self.states[instance.gateway] = MemberState.FAILED

    def restart(self, instance: GatewayInstance) -> GatewayInstance:
        successor = GatewayInstance(instance.gateway, BootId(bytes(each ^ 0xFF for each in instance.boot)))
        self.instances[instance.gateway], self.states[instance.gateway] = successor, MemberState.ALIVE
        return successor

    def instance(self, name: GatewayName) -> GatewayInstance | None:
        return self.instances.get(name)

    def is_alive(self, name: GatewayName) -> bool:
        return self.states.get(name) is MemberState.ALIVE

    def is_live(self, name: GatewayName) -> bool:
        return self.states.get(name) in (MemberState.ALIVE, MemberState.SUSPECT)

    def has_left(self, name: GatewayName) -> bool:
        return self.states.get(name) is MemberState.LEFT

    def live(self) -> tuple[GatewayName, ...]:
        return tuple(
            name for name, each in self.instances.items() if each != self._own and self.is_live(name)
        )

    def is_draining(self, name: GatewayName) -> bool:
        return name in self.draining

    def takes_clients(self, name: GatewayName) -> bool:
        return self.is_alive(name) and name not in self.draining

    def faults(self, name: GatewayName) -> int:
        return 0

    def is_evacuating(self) -> bool:
        return False

    def is_healthy_enough(self, name: GatewayName) -> bool:
        return True

    def round_trip_ns(self, name: GatewayName) -> int:
        return 1_000_000

    def ike_addresses(self, name: GatewayName) -> tuple[IpAddress, ...]:
        return ()
