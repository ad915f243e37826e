"""The interface through which the parts of the core query membership. `MeshView` implements it."""

from typing import Protocol

from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress


class Members(Protocol):
    """The current membership state of the other gateways."""

    def is_alive(self, name: GatewayName) -> bool:
        """True if a gateway is alive and not suspected."""

    def takes_clients(self, name: GatewayName) -> bool:
        """True if a gateway is alive, not suspected, has a capacity above 0, and is not draining."""

    def is_draining(self, name: GatewayName) -> bool:
        """True if a gateway, or this one, announces that it is being drained."""

    def faults(self, name: GatewayName) -> int:
        """Return how many of a gateway's `[track]` checks have failed or are failing."""

    def drops_traffic(self, name: GatewayName) -> bool:
        """True if a gateway, or this one, has dropped the packets of its latest drill."""
        return False

    def is_evacuating(self) -> bool:
        """True while failed checks drain this gateway. Its clients are presumably without service."""

    def is_healthy_enough(self, name: GatewayName) -> bool:
        """False if failed checks drain this gateway, and the named one has at least as many faults."""

    def is_live(self, name: GatewayName) -> bool:
        """True if a gateway is alive or suspected, as opposed to failed or left."""

    def has_left(self, name: GatewayName) -> bool:
        """True if a gateway left the mesh on purpose. Its IKE daemon still serves its clients."""

    def live(self) -> tuple[GatewayName, ...]:
        """Return the gateways for which `is_live` is true."""

    def round_trip_ns(self, name: GatewayName) -> int:
        """Return the smoothed round-trip time, or an estimate or default if it was never measured."""

    def ike_addresses(self, name: GatewayName) -> tuple[IpAddress, ...]:
        """Return the IKE addresses that a gateway last published."""

    def separation(self, name: GatewayName) -> int:
        """Return 0 for a gateway at this site, whatever its zone. Otherwise 2 for another zone, or else 1."""
        return 0

    def instance(self, name: GatewayName) -> GatewayInstance | None:
        """Return a gateway's current instance; None if the gateway is unknown."""


# These queries are functions, so that they also work on the `Members` of a released driver.


def is_current(peers: Members, instance: GatewayInstance) -> bool:
    """True if an instance is the latest known one of its gateway. It may have failed or left."""
    return peers.instance(instance.gateway) == instance


def is_running(peers: Members, instance: GatewayInstance) -> bool:
    """True unless an instance has failed, left or been replaced by a restart. It may be suspected."""
    return peers.is_live(instance.gateway) and is_current(peers, instance)


def is_responsive(peers: Members, instance: GatewayInstance) -> bool:
    """True if an instance is running and not suspected."""
    return peers.is_alive(instance.gateway) and is_current(peers, instance)


def drops_traffic(peers: Members, name: GatewayName) -> bool:
    """`Members.drops_traffic`, which the membership of a released driver lacks."""
    return hasattr(peers, "drops_traffic") and peers.drops_traffic(name)


def path_delay_ns(peers: Members, name: GatewayName) -> int:
    """The round-trip time without queueing. Place state by this, since a busy minute must not move it."""
    delay_ns: int = getattr(peers, "path_delay_ns", peers.round_trip_ns)(name)
    return delay_ns
