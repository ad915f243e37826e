"""The acceptance lab: the Debian package on gateways that already serve clients.

Each deployment starts from the files that its manual page shows under "Starting point". The lab connects
clients, follows the rest of the page, and then cuts the power twice. Start reading at `drill.py`.
"""
