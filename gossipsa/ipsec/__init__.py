"""IPsec data types and algorithms, without IO.

Start with `security_association`, the state that is replicated for a client. `lanes` keeps ESP sequence
numbers unique across gateways. `esp`, `replay_window` and `traffic_selector` implement their parts of the
RFCs. `cipher_suite`, `transforms` and `crypto` provide the ciphers for both ESP and IKE.
"""
