"""DNS for the node's containers: a resolver process, and the worker's side of it.

`names` decides which names there are, `process` keeps the resolver serving them, `resolver` is that process itself.
All modules but `names` and `process` import only the standard library and small modules of swarm_api.
"""
