"""The web page of the mesh. Like the commands, it gets its data from a daemon's admin socket.

Start with `server`, which answers HTTP requests with data from `watch`. That module queries the daemon and
caches the results: `outlook` (the current state), `history` (graphs) and `films` (takeover timelines).
`client_total` counts clients, `moves` sums up switchovers, and `routine` selects the events to hide.

`command` is `gossipsa page`, and `assets` has the files that the browser loads.
"""
