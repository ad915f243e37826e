"""Tests of the AWS program, the Kubernetes manifests and the packages for other platforms."""
