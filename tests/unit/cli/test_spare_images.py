"""`up` waits for the second copy of what it has built."""

from unittest.mock import Mock

import pytest
from swarm_api.control_pb2 import GetInfoResponse
from swarm_cli.actions.spare_images import wait_for_spare_images


@pytest.mark.parametrize(("timeout_s", "questions", "warns"), [(600, 2, False), (0, 1, True)])
def test_it_waits_for_its_own_services_or_warns(
    capsys: pytest.CaptureFixture[str], timeout_s: float, questions: int, warns: bool
) -> None:
    client = Mock()
    client.info.side_effect = [GetInfoResponse(services_awaiting_spare=ids) for ids in (["own", "other"], ["other"])]
    wait_for_spare_images(client, ["own"], timeout_s)
    assert (client.info.call_count, "no spare copy" in capsys.readouterr().err) == (questions, warns)


def test_a_long_wait_says_once_what_it_is_for(capsys, monkeypatch):
    monkeypatch.setattr("swarm_cli.actions.spare_images._SILENT_POLLS", 1)
    client = Mock()
    client.info.side_effect = [GetInfoResponse(services_awaiting_spare=ids) for ids in (["own"], ["own"], ["own"], [])]
    wait_for_spare_images(client, ["own"])
    assert capsys.readouterr().err.count("spare copy") == 1
