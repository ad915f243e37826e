"""IP addresses as operators write them, in options and in configuration files."""

from ipaddress import ip_address, ip_interface

from gossipsa.identifiers import IpAddress, IpNetwork

_POINT_TO_POINT_ADDRESSES = 2


def host_address(text: str) -> IpAddress:
    """An address, with or without the prefix length that keepalived and `ip address` add.

    Raises:
        ValueError: its message continues a sentence that begins with the text.
    """
    text = text.strip()
    try:
        interface, address = ip_interface(text), ip_address(text.partition("/")[0])
    except ValueError:
        raise ValueError('is not an IP address; write one such as "192.0.2.10"') from None
    network = interface.network
    if network.num_addresses > _POINT_TO_POINT_ADDRESSES and int(address) == int(network.network_address):
        raise ValueError("is not an IP address but a network; name one host")
    return address


def network_or_address(text: str) -> IpNetwork:
    """A network, or one address as a network. Raises ValueError like `host_address`."""
    try:
        interface = ip_interface(text.strip())
    except ValueError:
        raise ValueError('is not a network; write one such as "192.0.2.0/24"') from None
    if int(interface.ip) != int(interface.network.network_address):
        raise ValueError(
            f'has host bits set; write "{interface.network}" for the network, or "{interface.ip}" for the '
            "single address"
        )
    return interface.network
