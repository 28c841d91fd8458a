import { Audit } from "@proto/audit_pb";
import { Download } from "lucide-preact";
import { useState } from "preact/hooks";
import { stream } from "@/api/calls";
import { useStream } from "@/api/hooks";
import { queryParameter } from "@/app/router";
import {
  Button,
  Checkbox,
  CodeBlock,
  type Column,
  Dialog,
  download,
  Empty,
  ErrorNotice,
  FilterField,
  Loaded,
  Page,
  Status,
  Table,
} from "@/ui";
import { ExactTime, HistoryControls, shownUntil, TAIL, withNewer } from "../events/history";
import { KINDS } from "../events/kinds";
import { ParameterSelect } from "../events/ParameterSelect";
import { type AuditRecord, actionOf, changesOf, objectsOf, parseRecord, summaryOf } from "./records";

const TONES = { done: "ok", denied: "error", failed: "warning" } as const;

const COLUMNS: Column<AuditRecord>[] = [
  { title: "Time", cell: (record) => <ExactTime at={new Date(record.at)} /> },
  { title: "User", cell: (record) => record.user || <span class="muted">{record.role ?? "unknown"}</span> },
  { title: "Action", cell: (record) => <span class="nowrap">{actionOf(record)}</span> },
  {
    title: "Details",
    cell: (record) => (
      <>
        {summaryOf(record) || objectsOf(record)} {record.program && <code>{record.program} </code>}
        <span class="muted">{record.reason ?? record.ended ?? changesOf(record)}</span>
      </>
    ),
  },
  {
    title: "Outcome",
    cell: ({ outcome, times = 1 }) => (
      <Status tone={TONES[outcome]}>{times > 1 ? `${outcome} ${times} times` : outcome}</Status>
    ),
  },
];

export function AuditPage() {
  const [user, setUser] = queryParameter("user");
  const [name, setName] = queryParameter("name");
  const [failed, setFailed] = queryParameter("failed");
  const [opened, open] = useState<AuditRecord>();
  const filter = { user: user.trim(), name: name.trim(), kind: queryParameter("kind")[0], failed: failed !== "" };
  const request = { ...filter, until: shownUntil(), tail: TAIL, follow: true, stale: true };
  const reading = useStream(Audit.method.readAudit, request, [] as AuditRecord[], (shown, answer) =>
    withNewer(shown, answer.lines.map(parseRecord)),
  );
  const records = reading.data ?? [];
  const toolbar = (
    <>
      <FilterField label="User's name" value={user} onChange={setUser} />
      <FilterField label="Object's name" value={name} onChange={setName} />
      <ParameterSelect label="Kind" choices={[...KINDS.keys()]} />
      <Checkbox label="Only refusals" value={filter.failed} onChange={(isOn) => setFailed(isOn ? "1" : "")} />
      <HistoryControls times={records.map((record) => new Date(record.at))} />
    </>
  );
  const inspect = (record: AuditRecord) => (
    <Button small onClick={() => open(record)}>
      Inspect
    </Button>
  );
  return (
    <Page
      title="Audit"
      summary="Who changed what, and who was refused, newest first."
      actions={
        reading.data && (
          <Button icon={Download} onClick={exportAll}>
            Export all
          </Button>
        )
      }
    >
      {records.length > 0 && <ErrorNotice error={reading.error} />}
      <Table
        label="Records"
        rows={records}
        rowKey={(record) => String(record.position)}
        toolbar={toolbar}
        empty={
          <Loaded reading={reading}>{() => <Empty title="No records">Names must be given in full.</Empty>}</Loaded>
        }
        columns={[...COLUMNS, { title: "Record", kind: "actions", cell: inspect }]}
      />
      {opened && (
        <Dialog title={`Record ${opened.position}`} wide onClose={() => open(undefined)}>
          <CodeBlock text={JSON.stringify(opened, null, 2)} />
        </Dialog>
      )}
    </Page>
  );
}

/** Save the lines unfiltered and unchanged, so that their digests can be verified. */
async function exportAll(): Promise<void> {
  const parts: BlobPart[] = [];
  for await (const answer of stream(Audit.method.readAudit, { stale: true })) {
    for (const line of answer.lines) parts.push(line.slice(), "\n");
  }
  download("audit.jsonl", parts);
}
