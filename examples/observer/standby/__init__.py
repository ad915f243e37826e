"""The replica, standby and owner roles, for the clients of `gossipsa demo`. No module here does IO."""
