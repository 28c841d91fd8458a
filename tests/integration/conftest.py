"""Fixtures that several folders of integration tests share."""

import os

import pytest

from testbed import clients, haproxy
from testbed.errors import RequirementMissing


@pytest.fixture(
    scope="module", params=[*haproxy.STABLE_RELEASES, pytest.param(haproxy.UNSTABLE_RELEASE, marks=pytest.mark.soak)]
)
def each_haproxy(request):
    """Run the test with each release's HAProxy first on the search path, and give the program's path."""
    program = haproxy.program(request.param)
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(program.parent), prepend=os.pathsep)
        yield program


@pytest.fixture(scope="module")
def has_traefik():
    try:
        clients.traefik()
    except RequirementMissing as error:
        pytest.skip(str(error))
