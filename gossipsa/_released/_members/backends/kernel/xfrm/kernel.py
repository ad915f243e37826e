from gossipsa.backends.kernel.xfrm.data_paths import XfrmDataPaths


class XfrmKernel:
    @property
    def data_paths(self):
        if "_data_paths" not in vars(self):
            self._data_paths = XfrmDataPaths(self.buffers._requests, self._associations, self._ike)
        return self._data_paths

    @data_paths.setter
    def data_paths(self, paths):
        self._data_paths = paths
