"""The orchestrator: creates, replaces and removes tasks, one service at a time.

May import core.schedule, core.access, core.allocate, core.state and swarm_api.

Theory of operation
    A service has *slots*: numbered ones (replicated) or one per node (global).  A slot holds the tasks made for it:
    one that should run, or two while a replacement starts before the old task stops, and the history.  A task is
    never restarted; it is *replaced* by a new task in the same slot that names the old one.

    There are two orders of replacement.  Stop first: the old task's desired state becomes SHUTDOWN at once; the new
    one's is READY (it is assigned and prepared) until the old one has ended.  Start first: the new one's is RUNNING
    at once; when it is observed running, the old one's becomes SHUTDOWN.  In both cases the next step follows from
    the states of the tasks alone, so a new leader continues where the old one stopped.

    Every pass is level-triggered: it compares what is wanted with what exists, and does nothing if they match.
"""
