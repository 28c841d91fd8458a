import { type Check, Check_Result, Check_Subject, Doctor } from "@proto/doctor_pb";
import { RefreshCw } from "lucide-preact";
import { useState } from "preact/hooks";
import { useStream } from "@/api/hooks";
import {
  Button,
  Checkbox,
  CodeBlock,
  compareNames,
  counted,
  Empty,
  ErrorNotice,
  enumName,
  Spinner,
  Status,
  Table,
  type Tone,
} from "@/ui";

const TONES: Record<Check_Result, Tone> = {
  [Check_Result.UNSPECIFIED]: "neutral",
  [Check_Result.OK]: "ok",
  [Check_Result.WARNING]: "warning",
  [Check_Result.FAILURE]: "error",
};

/** What `swarm-cli doctor` finds on one node or on all, the worst first. */
export function Checks({ nodeId }: { nodeId?: string }) {
  const [round, setRound] = useState(0);
  return <Round key={round} nodeId={nodeId} onRepeat={() => setRound(round + 1)} />;
}

function Round({ nodeId, onRepeat }: { nodeId?: string; onRepeat: () => void }) {
  const [showsPassed, setShowsPassed] = useState(Boolean(nodeId));
  const request = { nodes: nodeId ? [nodeId] : [] };
  const {
    data: checks = [],
    done,
    error,
  } = useStream(Doctor.method.checkNodes, request, [] as Check[], (before, answer) => before.concat(answer.checks));
  if (error) return <ErrorNotice error={error} />;
  const shown = checks.filter((check) => showsPassed || check.result !== Check_Result.OK);
  shown.sort((left, right) => right.result - left.result || compareNames(left.node, right.node));
  const toolbar = (
    <>
      <span class="check-summary" role="status">
        {done ? summary(checks) : `${counted(checks.length, "check")} so far…`}
      </span>
      <Checkbox label="Show passed checks" value={showsPassed} onChange={setShowsPassed} />
      <Button icon={RefreshCw} disabled={!done} onClick={onRepeat}>
        Check again
      </Button>
    </>
  );
  return (
    <Table
      label="Checks"
      rows={shown}
      rowKey={(check) => check.node + check.finding}
      toolbar={toolbar}
      empty={done ? <Empty title="All checks passed" /> : <Spinner label="Checking" />}
      columns={[
        !nodeId && { title: "Node", value: (check) => check.node },
        { title: "Check", value: (check) => enumName(Check_Subject, check.subject) },
        {
          title: "Result",
          cell: ({ result }) => <Status tone={TONES[result]}>{enumName(Check_Result, result)}</Status>,
        },
        { title: "Finding", cell: (check) => <Finding check={check} /> },
      ]}
    />
  );
}

function Finding({ check }: { check: Check }) {
  return (
    <>
      {check.finding}
      {check.remedy && (
        <div class="check-remedy">
          <small>Run as root on {check.node}:</small>
          <CodeBlock text={check.remedy} />
        </div>
      )}
    </>
  );
}

function summary(checks: Check[]): string {
  const count = (result: Check_Result, noun: string) =>
    counted(checks.filter((check) => check.result === result).length, noun);
  const nodes = counted(new Set(checks.map((check) => check.node)).size, "node");
  return `Checked ${nodes}: ${count(Check_Result.FAILURE, "failure")}, ${count(Check_Result.WARNING, "warning")}`;
}
