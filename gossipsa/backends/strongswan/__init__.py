"""The IKE daemon backend for strongSwan: exports clients from charon, and imports those of other gateways.

gossipsa acts as the cluster partner of charon's stock `ha` plugin, and uses VICI for what the HA protocol
lacks. Start with `adapter`, which implements the daemon's IKE interface.

The layers below it, from the top. Each imports only from those below it:

    pools        virtual IPs in charon's pools
    exporting    the state of charon's own clients
    importing    other gateways' clients
    ha           the link to the ha plugin
    vici         the control socket
    files        strongSwan's configuration

All of them share `errors`, `segments` and `settings`.
"""
