import { Control, type StackSummary } from "@proto/control_pb";
import { ObjectKind } from "@proto/objects_pb";
import { useQuery } from "@/api/hooks";
import { may, services } from "@/api/overview";
import { path } from "@/app/router";
import { Commit, FollowState, useFollows } from "@/follow/follows";
import { ProblemList } from "@/repairs/ProblemList";
import { Ago, Button, Empty, Judged, Loaded, Page, Table } from "@/ui";
import { DeployButton, EditButton } from "../deploy/DeployButton";
import { Ports } from "../services/Ports";
import { problemsFirst } from "../services/ServiceTable";
import { runningOf, servicesByStack, worstOf } from "./members";

export function StacksPage() {
  const reading = useQuery(Control.method.listStacks, { stale: true }, [ObjectKind.STACK]);
  return (
    <Page title="Stacks" summary="The compose files that are deployed" actions={<DeployButton />}>
      <ProblemList brief about={(problem) => Boolean(services.value.get(problem.serviceId)?.stack)} />
      <Loaded reading={reading}>{({ stacks }) => <StackTable stacks={stacks} />}</Loaded>
    </Page>
  );
}

function StackTable({ stacks }: { stacks: StackSummary[] }) {
  const follows = useFollows();
  const deployed = new Map(stacks.map(({ stack }) => [stack?.annotations?.name ?? "", stack]));
  // A stack whose first commit is not deployed yet has only its follow.
  const names = [...new Set([...deployed.keys(), ...follows.keys()])];
  const rows = names.map((name) => {
    const stack = deployed.get(name);
    const members = servicesByStack.value.get(name) ?? [];
    return {
      name,
      members,
      judgement: worstOf(members),
      deployedAt: stack?.meta?.updatedAt,
      follow: follows.get(name),
    };
  });
  return (
    <Table
      label="Stacks"
      rows={problemsFirst(rows)}
      rowKey={(row) => row.name}
      filterable
      empty={
        <Empty title="No stacks">
          A compose file becomes one when it is deployed here or with <code>swarm-cli up</code>.
        </Empty>
      }
      columns={[
        { title: "Stack", value: (row) => row.name, cell: (row) => <a href={path("stacks", row.name)}>{row.name}</a> },
        {
          title: "State",
          value: (row) => row.judgement?.state ?? "",
          cell: (row) => <Judged judgement={row.judgement} />,
        },
        { title: "Services", value: (row) => row.members.length },
        { title: "Tasks", value: (row) => runningOf(row.members) },
        { title: "Ports", cell: (row) => <Ports services={row.members} /> },
        follows.size > 0 && {
          title: "Commit",
          value: (row) => row.follow?.follow?.attempt?.commit ?? "",
          cell: ({ follow }) =>
            follow && (
              <div class="row">
                <FollowState status={follow} />
                <Commit attempt={follow.follow?.attempt} />
              </div>
            ),
        },
        {
          title: "Deployed",
          value: (row) => Number(row.deployedAt?.seconds),
          cell: (row) => <Ago at={row.deployedAt} />,
        },
        {
          title: "Actions",
          kind: "actions",
          cell: ({ name }) =>
            deployed.has(name) && (
              <>
                <EditButton stack={name} small />
                {may({ name: "ReadLogs" }, name) && (
                  <Button small href={path("stacks", name, "logs")}>
                    Logs
                  </Button>
                )}
              </>
            ),
        },
      ]}
    />
  );
}
