import type { Alert, Silence } from "@proto/alert_state_pb";
import { Alerts } from "@proto/alerts_pb";
import { ObjectKind } from "@proto/objects_pb";
import type { Repair } from "@proto/overview_pb";
import { BellOff } from "lucide-preact";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { useQuery } from "@/api/hooks";
import { may, problems } from "@/api/overview";
import { Repairs } from "@/repairs/Repairs";
import { secondsColumn } from "@/resources/objects";
import {
  ActionDialog,
  Button,
  Card,
  type Column,
  DialogButton,
  Empty,
  Loaded,
  Page,
  SettingsLink,
  Status,
  Table,
  TextField,
} from "@/ui";

const { listAlerts, silenceAlerts } = Alerts.method;

type Row = Alert & { repairs?: Repair[] };

const COLUMNS: Column<Row>[] = [
  { title: "State", cell: stateOf },
  {
    title: "Alert",
    value: ({ title }) => title,
    cell: (alert) => (
      <div class={alert.causeId && "consequences-of-problem"}>
        {alert.causeId && "As a result: "}
        <strong>{alert.title}</strong>
        <div>{alert.reason}</div>
        {!alert.endedS && !alert.causeId && <div class="muted">{alert.remedy}</div>}
        <div class="row">
          {!alert.causeId && <Repairs repairs={alert.repairs ?? []} />}
          <AlertLink alert={alert} />
        </div>
      </div>
    ),
  },
  { title: "Kind", value: ({ kind }) => kind },
  secondsColumn("Began", ({ beganS }) => beganS),
];

export function AlertsPage() {
  const reading = useQuery(listAlerts, {}, [ObjectKind.CLUSTER]);
  const actions = may(silenceAlerts) && (
    <DialogButton label="New silence" icon={BellOff}>
      {(close) => <SilenceDialog onClose={close} />}
    </DialogButton>
  );
  return (
    <Page title="Alerts" summary="A problem that lasts becomes an alert." actions={actions}>
      <Loaded reading={reading}>
        {({ open, ended, silences, hasChannel, repairs }) => (
          <>
            {!hasChannel && (
              <p>
                No one receives alerts. An admin <SettingsLink rpc="SetAlertChannel">adds a channel</SettingsLink>.
              </p>
            )}
            <Table
              label="Open alerts"
              rows={open
                .map((alert) => withRepairs(alert, repairs[alert.id]))
                .sort((first, second) => first.rank - second.rank)}
              rowKey={({ id }) => id}
              columns={COLUMNS}
              empty={<Empty title="No open alerts" />}
            />
            {silences.length > 0 && <Silences silences={silences} />}
            {ended.length > 0 && (
              <Card title="Ended">
                <Table<Alert>
                  label="Ended alerts"
                  rows={ended}
                  rowKey={({ id, beganS }) => `${id} ${beganS}`}
                  columns={[...COLUMNS, secondsColumn("Ended", ({ endedS }) => endedS)]}
                />
              </Card>
            )}
          </>
        )}
      </Loaded>
    </Page>
  );
}

/** Stays at the address where the user is logged in, which may differ from the one in the link. */
function AlertLink({ alert }: { alert: Alert }) {
  const { pathname } = new URL(alert.link, location.href);
  if (pathname === location.pathname) return null;
  return (
    <Button small href={pathname}>
      {alert.logTaskId ? "Last log lines" : "Details"}
    </Button>
  );
}

/** An alert has the id of its problem, if there is one. */
function withRepairs(alert: Alert, own?: Repair): Row {
  const problem = problems.value?.problems.find(({ id }) => id === alert.id);
  return { ...alert, repairs: own ? [own] : problem?.repairs };
}

function stateOf({ endedS, announced, isError }: Alert) {
  if (endedS || !announced) return <Status tone="neutral">{endedS ? "ended" : "silenced"}</Status>;
  const tone = isError ? "error" : "warning";
  return <Status tone={tone}>{tone}</Status>;
}

function Silences({ silences }: { silences: Silence[] }) {
  const columns: (Column<Silence> | false)[] = [
    { title: "Pattern", value: ({ pattern }) => pattern },
    { title: "Comment", value: ({ comment }) => comment },
    { title: "By", value: ({ by }) => by },
    secondsColumn("Ends", ({ endsS }) => endsS),
    may(silenceAlerts) && {
      title: "Actions",
      kind: "actions",
      cell: ({ pattern }) => (
        <Button small onClick={() => call(silenceAlerts, { pattern })}>
          End now
        </Button>
      ),
    },
  ];
  return (
    <Card title="Silences">
      <Table label="Silences" rows={silences} rowKey={({ pattern }) => pattern} columns={columns} />
    </Card>
  );
}

function SilenceDialog({ onClose }: { onClose: () => void }) {
  const [pattern, setPattern] = useState("");
  const [hours, setHours] = useState("2");
  const [comment, setComment] = useState("");
  const submit = () => call(silenceAlerts, { pattern, comment, durationS: 3600 * Number(hours) });
  return (
    <ActionDialog title="Silence alerts" action="Silence" onClose={onClose} onSubmit={submit}>
      <TextField
        required
        label="Pattern"
        hint="A kind of alert, or the name of a node, service or volume. * stands for any text."
        value={pattern}
        onChange={setPattern}
      />
      <TextField required label="Hours" type="number" min={1} max={9999} value={hours} onChange={setHours} />
      <TextField label="Comment" value={comment} onChange={setComment} />
    </ActionDialog>
  );
}
