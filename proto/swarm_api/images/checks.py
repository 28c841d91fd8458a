"""Reads what a registry last said about the tag of a service's image."""

from swarm_api.objects_pb2 import ImageCheck, Service


def present_check(service: Service) -> ImageCheck:
    """Return the service's last check, or an empty one if the service has got another image since."""
    is_present = service.image_check.pin == service.spec.task.container.image_pin
    return service.image_check if is_present else ImageCheck()


def registry_word(check: ImageCheck) -> str:
    """Return `newer`, `unknown` or `current`. It is empty if the registry was not asked."""
    if check.is_newer:
        return "newer"
    if check.problem:
        return "unknown"
    return "current" if check.digest else ""
