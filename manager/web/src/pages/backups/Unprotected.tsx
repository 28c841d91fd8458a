import type { UnprotectedData } from "@proto/backups_pb";
import { RepairButton } from "@/repairs/Repairs";
import { Card, type Column, Judged, Table } from "@/ui";

const COLUMNS: Column<UnprotectedData>[] = [
  { title: "Volume", value: ({ shownName, volume }) => shownName || volume },
  { title: "Node", value: ({ nodeName }) => nodeName },
  {
    title: "State",
    value: ({ verdict }) => verdict?.state ?? "",
    cell: ({ verdict }) => (
      <div>
        <Judged judgement={verdict} />
        <div class="muted">{verdict?.reason}</div>
      </div>
    ),
  },
  { title: "Actions", kind: "actions", cell: ({ repair }) => repair && <RepairButton repair={repair} /> },
];

export function Unprotected({ rows }: { rows: UnprotectedData[] }) {
  if (rows.length === 0) return null;
  return (
    <Card title="Without a backup">
      <Table
        label="Without a backup"
        rows={rows}
        rowKey={({ volume, nodeName }) => `${volume} ${nodeName}`}
        columns={COLUMNS}
      />
    </Card>
  );
}
