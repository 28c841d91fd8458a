"""Network: links between members over mutual TLS.  Which peers may use them is the transport's to decide (consensus/).

May import: codec, config and errors of raft/, and `key_file` of swarm_api.
"""
