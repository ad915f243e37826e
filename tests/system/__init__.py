"""Tests of the whole product with real kernels and IKE daemons. `tests.lab` has their equipment."""
