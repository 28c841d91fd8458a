"""The Containers service: what people do with the containers of tasks, relayed to the tasks' nodes.

Images and Doctor are here, too: they also reach the nodes through tunnels.
May import control, dispatcher, audit, rpc, ca, store and core.  The nodes do the work (swarm_worker.containers).
"""
