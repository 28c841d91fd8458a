"""Whether a commit runs whole: what it may lack, and what a person has to know of it afterwards."""

from collections.abc import Iterator, Sequence

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.defaults import MAX_MISSING_INPUTS
from swarm_api.follow_state_pb2 import MissingInputs, StackFollow
from swarm_api.kinds import SERVICE, STACK, name_of
from swarm_api.text._file_names import listed

from swarm_manager.core.state.previews import name_of_settings
from swarm_manager.core.state.snapshot import View


def newly_missing(view: View, follow: StackFollow, request: DeployStackRequest) -> MissingInputs:
    """Return what a commit lacks, and the one before it did not. A follow's first commit has none before it."""
    stack, missing = view.named(STACK, name_of(follow)), request.missing_inputs
    if stack is None or not follow.may_overwrite or follow.accepts_missing:
        return MissingInputs()
    if not follow.HasField("deployed"):  # release 0.5 has recorded only the variables of specs
        unset = set(request.used_variables.unset).difference(stack.variables.unset)
        return MissingInputs(
            variables=[name for name in missing.variables if name in unset], env_files=missing.env_files
        )
    before = follow.deployed.missing
    return MissingInputs(
        variables=_added(before.variables, missing.variables),
        submodules=_added(before.submodules, missing.submodules),
        files=_added(before.files, missing.files),
        mounts=_added(before.mounts, missing.mounts),
        env_files=_added(before.env_files, missing.env_files),
    )


def _added(before: Sequence[str], now: Sequence[str]) -> list[str]:
    may_be_cut = len(before) >= MAX_MISSING_INPUTS
    return [] if may_be_cut else [name for name in now if name not in before]


def describe_missing(stack: str, missing: MissingInputs) -> Iterator[str]:
    """Yield a sentence for each kind of input that is missing."""
    advice = "commit the plain files, or keep them out of mounts and builds (.dockerignore)"
    if missing.variables:
        yield (
            f"The follow has no value for {listed(missing.variables)}; "
            f"give one with 'swarm-cli stack follow {stack} -e {missing.variables[0]}=VALUE'."
        )
    if missing.submodules:
        yield f"Submodules are not fetched, so there is nothing in {listed(missing.submodules)}; {advice}."
    if missing.files:
        yield f"A follow cannot read files in Git LFS or git-crypt: {listed(missing.files)}; {advice}."
    if missing.mounts:
        yield f"The commit mounts {listed(missing.mounts)}, which is not in git; commit it, or build it into an image."


def describe_refusal(stack: str, missing: MissingInputs) -> str:
    """Say why a commit that newly lacks these inputs fails. Env files come last, since their consent covers all."""
    others = " ".join(describe_missing(stack, missing))
    if others or not missing.env_files:
        return others
    return (
        f"The commit needs a new env file that is not in git, {listed(missing.env_files)}; "
        f"give its variables with 'swarm-cli stack follow {stack} --env-file FILE --overwrite'."
    )


def describe_orphan(name: str) -> str:
    """Return the sentence about a service that a commit has left behind."""
    return f"{name} is not in this commit, and keeps running; 'swarm-cli service rm {name}' removes it."


def warnings_of(view: View, follow: StackFollow) -> list[str]:
    """Return the warnings of the last deployed commit, unless a person has deployed the stack since."""
    stack, deployed = view.named(STACK, name_of(follow)), follow.deployed
    if stack is None or not stack.history or stack.history[0].number != deployed.revision:
        return []
    services = (view.named(SERVICE, name) for name in deployed.orphans)
    orphans = [describe_orphan(name_of(service)) for service in services if service and not service.pending_delete]
    doubts, settings = list(deployed.open_doubts), name_of_settings(follow)
    if doubts:
        doubts.append(f"If that is meant, accept it with 'swarm-cli stack follow {settings} --overwrite'.")
    return [*describe_missing(settings, deployed.missing), *doubts, *orphans, *deployed.warnings]
