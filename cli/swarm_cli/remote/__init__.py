"""Other machines, over ssh: what `cluster up`, `add`, `remove`, `down` and `upgrade` do.

Each command surveys its machines without changing them, derives a plan from what is missing, and then runs or prints
that plan.  No progress is recorded: after a failure, the next survey finds what is left to do.
May import actions, local and render; commands import it.
"""
