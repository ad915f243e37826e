"""Answers the queries of operators: status, searches, rehearsals and the history of takeovers.

The modules:

    inspection             the interface that the driver uses
    driver_facts           what only the driver knows
    rehearsal              which standby would take over each client
    stop_plan              what a stop or a reboot would cost
    client_search          matches a search text against clients
    history                recent events
    outages                what has happened to the clients of dead gateways
"""
