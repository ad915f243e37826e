from gossipsa.kernel.xfrm.kernel import XfrmKernel as XfrmKernel
from gossipsa.kernel.xfrm.kernel import XfrmSettings as XfrmSettings
from gossipsa.kernel.xfrm.kernel import open_xfrm_kernel as open_xfrm_kernel
from gossipsa.kernel.xfrm.preload import COMMON_CIPHERS as COMMON_CIPHERS
from gossipsa.kernel.xfrm.preload import preload_ciphers as preload_ciphers
