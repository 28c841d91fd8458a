"""Whatever requests have gained since the previous release is held back by the cluster's version, or harmless.

After a release, `python -m tests.unit.api.test_features` records what its requests have.
"""

import re
import tomllib
from pathlib import Path

import pytest
from swarm_api import releases
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.control_pb2 import DeployStackRequest, UpdateNodeRequest
from swarm_api.features import NEW_FEATURES, names_in, new_feature
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_MAINTENANCE
from swarm_manager.core.state.codec import SCHEMAS
from swarm_manager.rpc.permissions import read_rules

from tests.unit.core.simulated import service_spec
from tests.unit.previous_release import sample_features  # noqa: F401 - a fixture
from tests.unit.served_cluster import ServedCluster, Server

ROOT = Path(__file__).parents[3]
PREVIOUS = ROOT / "tests" / "data" / "previous_requests.txt"
#: New fields that a node of the previous release may ignore, each with the reason.
HARMLESS = {
    "LogRead.requests",  # only managers set it, from RouteSelection.requests
    "LogRead.route_owners",  # a node of 0.7 keeps no requests on its disk
    "WatchRequest.merge_missed",  # the watch ends with OUT_OF_RANGE, so nothing is missed unnoticed
    "ObjectKind.OBJECT_KIND_ROUTE_PAUSE",  # there is none, and no event of one, until the upgrade is finalized
    "BuildStart.reads_only_bases",  # only managers set it, once the upgrade is finalized
    "ImageOnNode.origin",  # likewise
    "NoteImageRequest.login",  # it counts only once the upgrade is finalized
    "RegistrySource.login_namespace",  # only managers set it, for previews
    "ClusterSpec.policy_is_chosen",  # the default for teams begins when the upgrade is finalized
    "NamespacePolicy.is_recorded",  # likewise
    "BackupPolicy.stays_live",  # all backups stay live until the upgrade is finalized
    "BackupPolicy.implied",  # only managers set it, once the upgrade is finalized
    "BackupPolicy.database_is_guessed",  # likewise
    "ClusterSpec.allows_plain_overlays",  # it only ends a problem that begins once the upgrade is finalized
    "ClusterSpec.only_marked_backups",  # no other data get backups until then
    "ClusterSpec.skips_image_checks",  # the checks begin once the upgrade is finalized
    "DeployStackRequest.manual_jobs",  # they stay services without replicas, which `run` can run
    "DeployStackRequest.show_values",  # a manager of 0.7 always shows them
    "RollbackStackRequest.show_values",  # likewise
    "ExecStart.outlives_caller",  # the answer says whether it does
    "RunStart.outlives_caller",  # likewise
    "ExecStart.input_may_be_cut",  # it counts only with that
    "ExecStart.owner",  # only managers set it, once the upgrade is finalized
    "AttachStart.owner",  # likewise
    "DeployStackRequest.offers_plain_files",  # it counts only once the upgrade is finalized
    "RunStart.returned_targets",  # a deploy names them only once the upgrade is finalized
    "AttachStart.returned_targets",  # likewise
    "PortConfig.any_address",  # it counts only once the upgrade is finalized
    "PortConfig.has_default_address",  # only managers set it, once the upgrade is finalized
    "EndpointSpec.internal",  # likewise
    "FilePart.earlier",  # only in answers
    "DeployStackRequest.restart_origins",  # it counts only once the upgrade is finalized
    "SentFolder.due_paths",  # only managers set it, once the upgrade is finalized
    "Checkout.deleted",  # likewise
    "Checkout.earlier_owners",  # likewise
    "Checkout.has_other_owners",  # likewise
    "Upload.needs_unwritten",  # likewise
    "Checkout.superseded",  # files come back to a checkout only once the upgrade is finalized
}


def requests() -> dict[str, set[str]]:
    """What the request of each of the users' RPCs can use."""
    rules = read_rules().values()
    return {rule.path: set(names_in(rule.request_type.DESCRIPTOR)) for rule in rules if "user" in rule.roles}


def test_every_new_field_of_an_old_request_is_accounted_for() -> None:
    previous, present = set(PREVIOUS.read_text().split()), requests()
    names = set().union(*(names for path, names in present.items() if path in previous))
    old_types = {name.partition(".")[0] for name in (*previous, *HARMLESS)}  # a new type is reached by a new field
    new = {name for name in names - previous if "." in name and name.partition(".")[0] in old_types}
    assert new - NEW_FEATURES.keys() == HARMLESS, "add it to swarm_api/features.py, unless old nodes may ignore it"
    assert NEW_FEATURES.keys() <= set().union(*present.values()) - previous


def test_no_feature_depends_on_whether_the_latest_upgrade_is_finalized() -> None:
    """The next release would turn such a feature off during its own upgrade."""
    files = ROOT.glob("[a-z]*/swarm_*/**/*.py")
    asking = {"/".join(file.parts[-2:]) for file in files if re.search(r"(?<!def )is_finalized\(", file.read_text())}
    assert asking == {"control/cluster.py", "cluster/warnings.py"}, "compare the cluster's version with a named release"


@pytest.mark.usefixtures("sample_features")
def test_features_are_found_in_lists_and_enums() -> None:
    deploy, update = DeployStackRequest(folder="/shop"), UpdateNodeRequest()
    deploy.services.add().task.container.labels["a"] = "b"
    update.spec.availability = NODE_AVAILABILITY_DRAIN
    assert (new_feature(deploy), new_feature(update)) == ("", "")
    deploy.services.add().task.container.pre_stop.add()
    update.spec.availability = NODE_AVAILABILITY_MAINTENANCE
    assert (new_feature(deploy), new_feature(update)) == ("A pre_stop hook", "The availability 'maintenance'")


def test_a_field_of_a_later_release_does_not_get_past_the_policy(tmp_path: Path) -> None:
    cluster, address = ServedCluster(), f"unix:{tmp_path}/manager.sock"
    spec, later = service_spec("web"), b"\xba\x3e\x05later"  # field 999
    spec.task.container.MergeFromString(later)
    server = Server(cluster, address)
    try:
        with Client(Access((Endpoint(address),))) as client:
            client.services.create(spec)
    finally:
        server.stop()
    assert later not in cluster.service("web").SerializeToString()


def test_the_version_is_the_packages_and_has_the_latest_schema_to_itself() -> None:
    assert tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"] == releases.VERSION
    assert [release for release, schema in SCHEMAS.items() if schema >= SCHEMAS[releases.RELEASE]] == [releases.RELEASE]


@pytest.mark.parametrize(
    ("version", "node", "client"),
    [
        ("0.7.9", "old", "old"),
        ("0.8.0", "old", ""),
        ("0.9.3", "", ""),
        ("0.10.0rc1", "", ""),
        ("0.11.0", "new", "new"),
        ("1.9.0", "new", "new"),
        ("unreadable", "old", "old"),
    ],
)
def test_skew(version: str, node: str, client: str) -> None:
    refusals = releases.node_refusal(version, releases.Release(0, 9)), releases.client_refusal(version, "0.9.1")
    assert [text.partition(" too ")[2][:3] for text in refusals] == [node, client]


if __name__ == "__main__":
    PREVIOUS.write_text("\n".join(sorted(set(requests()).union(*requests().values()))) + "\n")
