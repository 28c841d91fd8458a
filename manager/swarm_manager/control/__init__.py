"""The Control and CA services: one file for each kind of object, with the rules that users' requests must meet.

May import audit, rpc, ca, store and core.  `all_rpcs` puts the servicers together; each of them writes with `writes`.
"""
