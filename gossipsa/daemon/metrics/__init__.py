"""Metrics for Prometheus.

`metrics` derives them from the status, the features and the `counts`, whose help is in `metric_texts`.
`metrics_server` serves them over HTTP.
"""
