"""Predicts whether each client would fail over. Nothing here moves a client.

The modules:

    eligibility            at a replica: could the client be taken over here?
    protection             at the owner: obstacles that no replica can see
    eligibility_reports    at the owner: logs changes in protection
"""
