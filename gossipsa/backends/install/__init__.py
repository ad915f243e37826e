"""Calculations and bookkeeping about installed clients. `gossipsa.backends._reconciler` installs them."""
