"""Which steps of BuildKit read an image that a team's build has not named."""

import pytest
from swarm_worker.core.build_bases import foreign_frontend, unnamed_base

DIGEST = "sha256:" + "a" * 64


@pytest.mark.parametrize(
    ("step", "unnamed"),
    [
        ("[internal] load metadata for docker.io/library/debian:latest", ""),
        (f"[build 1/2] FROM docker.io/library/debian:latest@{DIGEST}", ""),
        (f"[internal] load metadata for reg.example/base@{DIGEST}", ""),
        ("[2/2] RUN echo FROM blog-web", ""),
        ("[linux/arm64 internal] load metadata for docker.io/library/debian:12", "docker.io/library/debian:12"),
        ("FROM docker.io/library/blog-web:latest", "docker.io/library/blog-web:latest"),
    ],
)
def test_an_image_is_found_in_the_name_of_a_step(step: str, unnamed: str) -> None:
    assert unnamed_base(step, ["debian", f"reg.example/base:1@{DIGEST}"]) == unnamed


@pytest.mark.parametrize(
    ("image", "foreign"),
    [("docker-image://docker.io/docker/dockerfile:1", ""), ("reg.example/docker/dockerfile:1", "reg.example")],
)
def test_only_dockers_own_syntax_is_trusted(image: str, foreign: str) -> None:
    assert foreign_frontend(f"resolve image config for {image}").partition("/")[0] == foreign
