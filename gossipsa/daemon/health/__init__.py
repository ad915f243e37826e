"""The health summary that `status`, `doctor`, the web page, the metrics and the alert rules share. No IO."""
