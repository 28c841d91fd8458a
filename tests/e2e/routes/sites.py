"""What the tests of whole sites share."""

from testbed.visitor import Answer


def is_online(answer: Answer) -> bool:
    """Tell whether a task answered, behind a certificate of Pebble."""
    return answer.is_ok() and "Pebble" in answer.issuer
