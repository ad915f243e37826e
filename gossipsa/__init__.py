"""gossipsa: distributed failover for IPsec gateways."""

from gossipsa import compat as _compat

__version__ = "0.3.0"
"""The only definition of the version. The wheel and the Debian packages read it from here."""

_compat.install()
