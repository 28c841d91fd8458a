"""Other machines, over ssh: what `cluster up`, `add`, `remove`, `down`, `upgrade` and `reboot` do.

May import actions, local and render; commands import it.
"""
