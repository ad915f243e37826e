from gossipsa._released._calls import accept_first_as
from gossipsa.backends.kernel.memory_sad import MemorySad

accept_first_as(MemorySad, "delete_routes", "addresses")
