"""Output: tables, progress, and documents in JSON and YAML.

Of swarm_cli it imports only the errors.
"""
