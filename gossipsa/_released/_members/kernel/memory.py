from gossipsa._released._calls import accept_first_as
from gossipsa.backends.kernel.memory import MemoryKernel

accept_first_as(MemoryKernel, "delete_routes", "addresses")
