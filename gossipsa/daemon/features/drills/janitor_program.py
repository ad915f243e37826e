"""A program that sends prepared netlink requests once its standard input is closed. See `janitor.py`.

Each input line is a key followed by requests, each as `PROTOCOL:HEX`. It replaces the earlier line with that
key. The program imports nothing from gossipsa, so that it starts quickly.
"""

import signal
import socket
import sys


def main() -> None:
    # A service manager signals all remaining processes of a daemon that has died.
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    orders = {key: requests for key, *requests in map(str.split, sys.stdin)}
    for requests in orders.values():
        for request in requests:
            protocol, _, message = request.partition(":")
            with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, int(protocol)) as kernel:
                kernel.send(bytes.fromhex(message))


if __name__ == "__main__":
    main()
