"""Constructs the components that deal with clients, and routes inputs, messages and timers to them.

The modules:

    clients                the interface that `Gateway` uses
    parts                  constructs the components, each after those that it calls
    input_router           inputs from the IKE daemon, the kernel and the operator
    message_router         other gateways' messages
    notification_router    calls from a component to a higher layer
    part_table             timers, the end of a run, and membership changes
    scheduler              runs that table
    joint_rules            invariants that are applied to every client that has changed
    attaching              changes a client's attachments
    ownership_changes      tells the driver which clients have arrived or left
"""
