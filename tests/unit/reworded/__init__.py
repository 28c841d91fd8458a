"""Rewording a message changes no decision, and the sentences of release 0.4 still count."""
