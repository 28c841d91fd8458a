"""Other machines, over ssh: what `cluster up`, `add`, `remove`, `down` and `upgrade` do.

May import actions, local and render; commands import it.
"""
