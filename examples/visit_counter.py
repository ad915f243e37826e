"""Counts the gateways that each client has been served by. Run one copy on every gateway, as root."""

import sys

from gossipsa.api import AdminClient, Arrived, Client, DaemonRefusedError, Left, Snapshot

gossipsa = AdminClient(*sys.argv[1:])


def welcome(client: Client, *, is_new_here: bool) -> None:
    visits = int(client.attachments.get("example.visits", b"0"))
    if is_new_here or not visits:
        visits += 1
        try:
            gossipsa.attach(client, "example.visits", b"%d" % visits)
        except DaemonRefusedError as error:  # The client may have left already.
            print(error, file=sys.stderr)
    print(f"{client.identity!r} is here, on visit {visits}", flush=True)


for event in gossipsa.watch(reconnect=True):
    match event:
        case Snapshot(clients=clients):
            for client in clients:
                welcome(client, is_new_here=False)
        case Arrived(client=client, cause=cause):
            welcome(client, is_new_here=cause != "adopted")
        case Left(client=client, cause=cause):
            print(f"{client.identity!r} has left: {cause}", flush=True)
