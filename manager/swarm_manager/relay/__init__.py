"""The services that relay users' calls to nodes through tunnels: Containers, Images, Builds, Doctor and others.

May import control, dispatcher, audit, rpc, ca, store and core.  The nodes do the work (swarm_worker.rpc).
"""
