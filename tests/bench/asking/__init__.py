"""What operators' commands, Prometheus, the page and applications cost a daemon with many clients."""
