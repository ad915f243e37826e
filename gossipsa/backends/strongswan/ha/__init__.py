"""The link to charon's ha plugin: its wire format, socket and flow control. It keeps no clients."""
