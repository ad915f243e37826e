"""Puts other gateways' clients into charon.

`suitability` checks a client, `importer` sends the messages of `import_plan` and verifies the result with
`listing`, and `activation` makes charon answer. `import_datagrams` encodes those messages, and `stand_ins`
handles connections that set an if_id.
"""
