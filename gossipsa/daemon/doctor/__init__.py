"""The checks of `gossipsa doctor`. Facts are gathered first, and then evaluated without IO."""
