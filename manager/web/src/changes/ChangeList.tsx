import { StackChange_Action as Action, type StackChange, TaskChange_Action } from "@proto/control_pb";
import { ObjectKind } from "@proto/objects_pb";
import { ChevronDown } from "lucide-preact";
import { Badge, counted, enumName, Notice, type Tone } from "@/ui";
import { FieldDiffs } from "./diffs";

const LOOKS: Record<Action, [string, Tone]> = {
  [Action.UNCHANGED]: ["keep", "neutral"],
  [Action.CREATED]: ["create", "ok"],
  [Action.UPDATED]: ["update", "warning"],
  [Action.RECREATED]: ["recreate", "warning"],
  [Action.REMOVED]: ["remove", "error"],
};

/** What happens to the objects of a stack. Those that stay as they are get a line only if there is a reason to give. */
export function ChangeList({ changes }: { changes: StackChange[] }) {
  const listed = changes.filter((change) => change.action !== Action.UNCHANGED || change.changed);
  const unchanged = changes.length - listed.length;
  return (
    <div class="changes">
      {listed.map((change) => (
        <Change key={`${change.kind} ${change.name}`} change={change} />
      ))}
      {listed.length === 0 && <p class="muted">No service, network, secret or config changes.</p>}
      {listed.length > 0 && unchanged > 0 && <p class="muted">{counted(unchanged, "other object")} unchanged</p>}
    </div>
  );
}

function Change({ change }: { change: StackChange }) {
  const [verb, tone] = LOOKS[change.action];
  const waits = [...new Set(change.tasks.map((task) => task.waitsFor))].filter(Boolean);
  const hasDetails = change.fields.length > 0 || waits.length > 0;
  const title = (
    <span class="row grow">
      <Badge tone={tone}>{verb}</Badge> <span class="muted">{enumName(ObjectKind, change.kind)}</span>{" "}
      <b>{change.name}</b> <small>{taskCounts(change) || (!hasDetails && change.changed)}</small>
    </span>
  );
  if (!hasDetails) return title;
  return (
    <details open={change.action !== Action.CREATED || waits.length > 0}>
      <summary>
        {title}
        <ChevronDown size={15} />
      </summary>
      {waits.map((reason) => (
        <Notice key={reason} tone="warning">
          Tasks would wait: {reason}
        </Notice>
      ))}
      <FieldDiffs fields={change.fields} />
    </details>
  );
}

/** Return "restarts 2 tasks, starts 1 task". */
function taskCounts({ tasks }: StackChange): string {
  const counts = new Map<TaskChange_Action, number>();
  for (const { action } of tasks) counts.set(action, (counts.get(action) ?? 0) + 1);
  return [...counts]
    .map(([action, count]) => `${enumName(TaskChange_Action, action)}s ${counted(count, "task")}`)
    .join(", ");
}
