"""Sockets in other network namespaces, held by this process.

A socket belongs to the namespace in which it was made, whoever uses it later. So a throwaway thread
enters the namespace, makes the socket and ends.
"""

import os
import threading
from collections.abc import Callable


def socket_in[Sockets](namespace: str, make: Callable[[], Sockets]) -> Sockets:
    """Return the sockets that `make` creates while its thread is in the namespace.

    Raises:
        OSError: the namespace cannot be entered, or `make` failed.
    """
    made: list[Sockets] = []
    failed: list[OSError] = []

    def enter_and_make() -> None:
        try:
            descriptor = os.open(f"/run/netns/{namespace}", os.O_RDONLY)
            try:
                os.setns(descriptor, os.CLONE_NEWNET)
            finally:
                os.close(descriptor)
            made.append(make())
        except OSError as error:
            failed.append(error)

    thread = threading.Thread(target=enter_and_make)
    thread.start()
    thread.join()
    if failed:
        raise failed[0]
    return made[0]
