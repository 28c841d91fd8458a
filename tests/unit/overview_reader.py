"""What a client of WatchOverview knows."""

from swarm_api.overview_pb2 import Abilities, ClusterRow, NodeRow, OverviewChange, Problem, ServiceRow, TaskRow


class OverviewReader:
    """Applies changes as the web page does."""

    def __init__(self) -> None:
        self.rows: dict[str, NodeRow | ServiceRow | TaskRow] = {}
        self.problems: list[Problem] = []
        self.cluster = ClusterRow()
        self.abilities = Abilities()

    def apply(self, message: bytes) -> OverviewChange:
        change = OverviewChange.FromString(message)
        if change.reset:
            self.rows.clear()
        for rows in (change.nodes, change.services, change.tasks):
            self.rows.update((row.id, row) for row in rows)
        for row_id in change.removed:
            del self.rows[row_id]
        if change.HasField("problems"):
            self.problems = list(change.problems.problems)
        if change.HasField("cluster"):
            self.cluster = change.cluster
        if change.HasField("abilities"):
            self.abilities = change.abilities
        return change

    @property
    def titles(self) -> list[str]:
        return [problem.title for problem in self.problems]

    @property
    def states(self) -> dict[str, str]:
        """The judgement of each row, by its name."""
        return {row.name: row.judgement.state for row in self.rows.values()}
