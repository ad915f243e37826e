"""Replaces keepalived. Source: keepalived.conf(5).

`translation` turns its configuration into settings, with `keywords`, `groups` and `scripts`. `handover`
decides when it may stop or start again.
"""
