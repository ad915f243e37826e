"""Notices that an owned client is not served, whatever the cause, and repairs it (rule R17).

The modules:

    unserved_clients       raises and ends the alarm, and limits the repairs
    symptoms               the kinds of evidence
    dropped_packets        clients whose authentic packets the kernel drops
    stuck_exchanges        clients whose IKE exchange makes no progress
    repairs                chooses and starts the repair for a symptom
"""
