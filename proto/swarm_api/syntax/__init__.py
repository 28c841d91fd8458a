"""The short forms of Docker's flags and compose files (`8080:80`, `512m`, `type=bind,...`), parsed into messages.

Imports the modules of swarm_api, `spec`, `files` and `text`.
"""
