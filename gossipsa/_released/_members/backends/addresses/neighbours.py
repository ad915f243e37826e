from gossipsa.backends._packets.neighbours import EVERYONE, announcements
from gossipsa.identifiers import IpAddress

ETHERTYPE_ARP = 0x0806


def arp_announcements(address: IpAddress, hardware: bytes) -> tuple[bytes, bytes]:
    """Build the broadcast frames of a gratuitous ARP request and reply."""
    header = EVERYONE[4] + hardware + ETHERTYPE_ARP.to_bytes(2, "big")
    return tuple(header + packet for packet in announcements(address, hardware))


def advertisement(address: IpAddress, hardware: bytes) -> bytes:
    """Build an unsolicited neighbour advertisement. The kernel fills in the ICMPv6 checksum."""
    (packet,) = announcements(address, hardware)
    return packet[40:42] + bytes(2) + packet[44:]
