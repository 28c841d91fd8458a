"""The changes of a checkout that cannot arrive, as far as that is known without asking a node.

Nodes judge the folders that containers have written; `relay/file_previews.py` asks them.
"""

from collections.abc import Iterator

from swarm_api.text._file_names import shown_path

from swarm_manager.core.data.file_conflicts import Conflict, changed_by_both, large_data_changed_by_both, without_upload
from swarm_manager.core.project_files.form import Decision
from swarm_manager.core.project_files.large_folders import Left


def conflicts_of(decision: Decision) -> Iterator[Conflict]:
    """Yield those of a path. After `finalize` the first one refuses the deploy, and before that each one warns."""
    path, large = decision.path, decision.large
    if large and large.why_left is Left.READ_ONLY:
        yield without_upload(shown_path(path.sent.node_path, large.left[0]), large.pieces[large.left[0]].reason)
    if large and large.why_left is Left.CONFLICT:
        yield large_data_changed_by_both(shown_path(decision.target, large.left[0]))
    if decision.volume and (names := decision.volume.changes.conflicts):
        yield changed_by_both(shown_path(decision.target, name) for name in names)
