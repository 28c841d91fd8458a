import type { FollowStatus, PreviewStatus } from "@proto/stack_follows_pb";
import { path } from "@/app/router";
import { Empty, Table } from "@/ui";
import { Commit, FollowState } from "./follows";

interface Row {
  branch: string;
  stack: string;
  preview?: PreviewStatus;
  reason?: string;
}

/** The previews of a follow, and the matching branches that have none. */
export function PreviewTable({ status }: { status: FollowStatus }) {
  const rows: Row[] = [
    ...status.previews.map((preview) => ({ branch: preview.branch, stack: preview.stack, preview })),
    ...(status.follow?.skipped ?? []).map(({ branch, reason }) => ({ branch, stack: "", reason })),
  ];
  return (
    <Table
      label="Previews"
      rows={rows}
      rowKey={(row) => `${row.stack} ${row.branch}`}
      empty={<Empty title="No previews">Push a branch that matches the pattern.</Empty>}
      columns={[
        { title: "Branch", value: (row) => row.branch },
        {
          title: "Stack",
          value: (row) => row.stack,
          cell: ({ stack }) => stack && <a href={path("stacks", stack)}>{stack}</a>,
        },
        { title: "State", cell: ({ preview, reason }) => (preview ? <FollowState status={preview} /> : reason) },
        { title: "Commit", cell: ({ preview }) => <Commit attempt={preview?.attempt} /> },
      ]}
    />
  );
}
