"""The web page of the mesh. Like the commands, it gets its data from a daemon's admin socket.

Start with `server`, which answers HTTP requests with data from `watch`. That module queries the daemon, each
time through a `shared_answer`, for `outlook` (the current state), `history` (graphs) and `films` (replays).
`client_total` counts clients, and `routine` selects the events to hide. The results of failovers and moves
are those of `gossipsa history`.

`command` is `gossipsa page`, and `assets` has the files that the browser loads.
"""
