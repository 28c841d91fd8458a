"""What the decisions about mounts take from the nodes, and what they have to tell the user."""

from collections.abc import Mapping
from dataclasses import dataclass, field

from swarm_api.node_volumes_pb2 import MountSources
from swarm_api.objects_pb2 import Service, Volume
from swarm_api.specs_pb2 import ContainerSpec

from swarm_manager.core.state.snapshot import View

#: The answers of nodes, by their ids.  A node that was not asked, or did not answer, is absent.
Survey = Mapping[str, MountSources]


@dataclass(slots=True)
class Findings:
    """Whole sentences for the user."""

    objections: list[str] = field(default_factory=list)  #: the change is made only with the user's consent
    warnings: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)  #: harmless, and new with this change
    reminders: list[str] = field(default_factory=list)  #: harmless, and said before: only a plan repeats them


@dataclass(slots=True)
class MountTerms:
    """What the admission of a write needs to know besides its changes."""

    survey: Survey | None = None  #: None: no node was asked
    surveyed: View | None = None  #: the state before the nodes were asked
    needs_consent: bool = False  #: objections refuse the write; otherwise they are warnings
    is_consent_unset: bool = False  #: so the caller is a program: the command line always sets it
    is_dry_run: bool = False
    deployed: list[Service] | None = None  #: all services of a deploy, unchanged ones too
    keeps_specs: bool = False  #: the deploy brings only files, as for `restart`
    earlier: Mapping[str, ContainerSpec] = field(default_factory=dict)  #: what removed services mounted, by name
    records: dict[str, Volume] = field(default_factory=dict)  #: the volumes and folders that change, by name
    findings: Findings = field(default_factory=Findings)
