"""`swarm-cli network trace`: where the way from a task to a name or an address breaks (docs/networking.md).

May import what the rest of containers may.

walk.py      asks the nodes, stage by stage
scope.py     what the state says of names and addresses, as far as the caller may see it
steps.py     conclusions about the destination: name, network, virtual IP, endpoints
path.py      conclusions about the path to one endpoint: tunnel, address, rules, port
"""
