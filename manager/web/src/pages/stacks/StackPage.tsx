import { Control } from "@proto/control_pb";
import { ObjectKind, StackRevision_Outcome as Outcome, type Stack } from "@proto/objects_pb";
import { Repair_Action, type ServiceRow } from "@proto/overview_pb";
import { Trash2, Undo2 } from "lucide-preact";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { path } from "@/app/router";
import type { PageProps } from "@/app/routes";
import { FollowCard } from "@/follow/FollowCard";
import { useFollows } from "@/follow/follows";
import { LogView } from "@/logs/LogView";
import { concerning, incidentsOf, ProblemList } from "@/repairs/ProblemList";
import { isWithheld, Withheld } from "@/resources/withheld";
import { Ago, CodeBlock, counted, DialogButton, Empty, Judged, Loaded, Page, Tabs } from "@/ui";
import { UsageCharts } from "@/usage/UsageCharts";
import { EditButton } from "../deploy/DeployButton";
import { EventList } from "../events/EventList";
import { NewerImages } from "../images/NewerImages";
import { OwnRoutes } from "../routes/listing";
import { RunButtons } from "../services/RunButtons";
import { ServiceTable } from "../services/ServiceTable";
import { PresentTasks } from "../services/ServiceTasks";
import { UpdateNotice } from "../services/UpdateNotice";
import { runningOf, servicesByStack, worstOf } from "./members";
import { RemoveStackDialog } from "./RemoveStackDialog";
import { RollbackDialog, StackHistory } from "./StackHistory";

const PARENTS: [string, string][] = [["Stacks", "/stacks"]];

export function StackPage({ name, tab }: PageProps) {
  const reading = useQuery(Control.method.listStacks, { filter: { names: [name] }, stale: true }, [ObjectKind.STACK]);
  const stack = reading.data?.stacks[0]?.stack;
  const rows = servicesByStack.value.get(name) ?? [];
  const follow = useFollows().get(name);
  const followCard = follow && <FollowCard name={name} listed={follow} />;
  if (!stack) {
    return (
      <Page title={name} parents={PARENTS}>
        <Loaded reading={reading}>
          {() =>
            followCard ?? (
              <Empty title="There is no such stack">It may have been removed, or your roles do not show it.</Empty>
            )
          }
        </Loaded>
      </Page>
    );
  }
  return (
    <Page
      title={name}
      parents={PARENTS}
      status={<Judged judgement={worstOf(rows)} />}
      summary={
        <>
          {counted(rows.length, "service")} · {runningOf(rows)} tasks running · deployed{" "}
          <Ago at={stack.meta?.updatedAt} />
        </>
      }
      actions={
        <>
          <EditButton stack={name} />
          {may(Control.method.changeServices, name) && <RunButtons stack={name} rows={rows} />}
          {may(Control.method.rollbackStack, name) && !recommendsRollback(rows) && <RollbackButton name={name} />}
          {may(Control.method.removeStack, name) && (
            <DialogButton label="Remove" icon={Trash2} kind="danger">
              {(close) => <RemoveStackDialog name={name} onClose={close} />}
            </DialogButton>
          )}
        </>
      }
    >
      <ProblemList about={concerning(rows)} />
      {rows.map((row) => (
        <UpdateNotice key={row.id} row={row} />
      ))}
      <NewerImages rows={rows} />
      <Tabs
        base={path("stacks", name)}
        current={tab}
        tabs={[
          ["", "Overview"],
          may({ name: "ReadLogs" }, name) && ["logs", "Logs"],
          ["history", "History"],
          ["events", "Events"],
          ["file", "File"],
        ]}
      />
      {!tab && followCard}
      <View name={name} tab={tab} stack={stack} rows={rows} />
    </Page>
  );
}

/** Shown once an earlier revision has worked. The history leads to the others. */
function RollbackButton({ name }: { name: string }) {
  const { data } = useQuery(Control.method.getStackHistory, { id: name, stale: true }, [ObjectKind.STACK]);
  const earlier = data?.revisions.slice(1) ?? [];
  if (earlier.every(({ outcome }) => outcome === Outcome.FAILED || outcome === Outcome.UNFINISHED)) return null;
  return (
    <DialogButton label="Roll back the stack" icon={Undo2}>
      {(close) => <RollbackDialog name={name} revision={0n} onClose={close} />}
    </DialogButton>
  );
}

/** Say whether a card has the button already. */
function recommendsRollback(rows: ServiceRow[]): boolean {
  return incidentsOf(concerning(rows)).some(({ cause }) => cause.repairs[0]?.action === Repair_Action.ROLL_BACK_STACK);
}

function View({ name, tab, stack, rows }: PageProps & { stack: Stack; rows: ServiceRow[] }) {
  if (tab === "logs") return <LogView stack={name} />;
  if (tab === "history") return <StackHistory name={name} />;
  if (tab === "events") return <EventList filter={{ stacks: [name] }} />;
  if (tab === "file" && isWithheld(stack.source)) return <Withheld noun="stack" />;
  if (tab === "file")
    return stack.source ? <CodeBlock text={stack.source} /> : <Empty title="It was deployed without a file" />;
  return (
    <>
      <ServiceTable rows={rows} />
      <OwnRoutes owner="stack" name={name} />
      <UsageCharts stack={name} />
      {may(Control.method.listTasks, name) && <PresentTasks services={rows} />}
    </>
  );
}
