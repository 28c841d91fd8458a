"""The node's tasks: the agent that runs them, their blocking steps, their files, and the engine's interface.

May import net, manager_link and core. Knows the container engine only as `runtime.Runtime`.
"""
