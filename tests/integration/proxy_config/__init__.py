"""The planned configuration in a real HAProxy on loopback."""
