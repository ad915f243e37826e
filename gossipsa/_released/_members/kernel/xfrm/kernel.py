from gossipsa._released._calls import accept_first_as
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel

accept_first_as(XfrmKernel, "delete_routes", "addresses")
