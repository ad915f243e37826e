import socket


def hardware_address(interface: str) -> bytes:
    """Return an interface's link-layer address. Raises OSError."""
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as link:
        link.bind((interface, 0))
        hardware: bytes = link.getsockname()[4]
        return hardware
