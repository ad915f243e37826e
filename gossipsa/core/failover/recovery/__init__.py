"""Keeps clients through a restart of gossipsa or of the IKE daemon, and through imports that fail.

The modules:

    adoption               adopts or releases the previous instance's clients
    inherited_records      the previous instance's own records, beside those that replicas return
    recovery_source        returns records to a restarted owner
    imports                owned clients that the IKE daemon lacks, and imports that keep failing
    departures             keeps a former client's record until another IKE daemon has the client
"""
