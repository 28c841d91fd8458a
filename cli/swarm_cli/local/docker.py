"""The name that `swarm_api.project.docker` has in release 0.2."""

from swarm_api.project.docker import build, has_image, image_id, remove_image, save

__all__ = ["build", "has_image", "image_id", "remove_image", "save"]
