"""Tunnels that the gateway initiates: only the holder of their service address does so.

charon runs `start_action` once, when it loads a connection, whether or not it has the local address. This
package cancels those attempts on a standby, and repeats them when the address arrives. The core has no part
in it. `tunnels` reads the configuration, `plan` decides, `initiator` acts, and `checks` serves `doctor`.
"""
