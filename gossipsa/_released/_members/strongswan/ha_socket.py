from gossipsa._released._calls import accept_first_as
from gossipsa.backends.strongswan._ha.ha_socket import HaSocket

accept_first_as(HaSocket, "send", "data")
