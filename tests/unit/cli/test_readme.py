"""The README's compose file gives what the README promises."""

import re

from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_manager.core.backups.policies import covered_copies

from tests import manual


def test_the_compose_file_deploys_with_a_route_and_a_backup(cluster, swarm, tmp_path, monkeypatch):
    (text,) = re.findall(r"```yaml\n(.*?)```", manual.read("../README.md"), re.DOTALL)
    (tmp_path / "compose.yaml").write_text(text)
    monkeypatch.chdir(tmp_path)
    cluster.put(BackupTarget(id="t1", spec={"annotations": {"name": "offsite"}}))

    deployed = swarm("up", "-d")

    assert deployed.code == 0, deployed.err
    assert len(cluster.running("wiki_web")) == 1
    assert re.search(r"https://wiki\.example\.com +wiki_web +3000", swarm("route", "ls").out)
    (covered,) = covered_copies(cluster.snapshot)
    assert covered.volume.spec.annotations.name == "wiki_data"
