"""Single sign-on with OpenID Connect: its settings, and the leader's exchange with the identity provider.

`core/access/oidc.py` decides who may log in. Only `service.py` is loaded before the provider is needed.
"""
