from gossipsa.backends._packets.bpf import attach_filter as attach_filter
