"""A deletion counts only when the snapshot is gone."""

import shutil

import pytest
from swarm_api.restic.errors import Cause, ResticError
from swarm_api.restic.repository import Restic

from tests.snapshots import needs_restic, new_repository

pytestmark = [pytest.mark.long, needs_restic]


async def test_a_restic_that_exits_with_0_and_leaves_the_snapshot_has_failed(tmp_path, monkeypatch):
    restic = Restic(new_repository(tmp_path / "repository"))
    stored = await restic.store("dump", b"rows")
    refused = tmp_path / "restic"
    refused.write_text(f'#!/bin/sh\ncase " $* " in *" forget "*) exit 0;; esac\nexec {shutil.which("restic")} "$@"\n')
    refused.chmod(0o755)
    with monkeypatch.context() as patch:
        patch.setenv("PATH", str(tmp_path), prepend=":")
        with pytest.raises(ResticError, match=stored.id) as failure:
            await restic.forget([stored.id])
    assert failure.value.cause is Cause.DENIED
    for _ in range(2):
        await restic.forget([stored.id])
    assert not await restic.snapshots()
