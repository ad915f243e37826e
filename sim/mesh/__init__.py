"""Simulates membership alone, with up to 1,000 members at many sites.

Each member is the daemon's real `Swim`, and its packets are encoded and decoded. Start at `network`. The
experiments are `detection`, `idle`, `healing` and `starvation`.
"""
