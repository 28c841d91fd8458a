import type { Problem, Repair, ServiceRow } from "@proto/overview_pb";
import { ChevronDown } from "lucide-preact";
import { useState } from "preact/hooks";
import { may, nodes, problems, services } from "@/api/overview";
import { address, path } from "@/app/router";
import { Ago, Button, counted, Notice, toneOf } from "@/ui";
import { offered, RepairButton } from "./Repairs";

const SHOWN_AT_FIRST = 4;

interface ProblemListProps {
  /** Selects problems. Their causes and consequences are shown with them. */
  about?: (problem: Problem) => boolean;
  /** Above a list: on a phone, show one line until it is pressed. */
  brief?: boolean;
}

/** A problem without a cause, and those that follow from it. */
interface Incident {
  cause: Problem;
  consequences: Problem[];
  /** False if it is shown only for its consequences. */
  isSelected: boolean;
}

/** What is wrong, one card for each incident, in the manager's order. */
export function ProblemList({ about, brief }: ProblemListProps) {
  const [showsAll, setShowsAll] = useState(false);
  const [isUnfolded, setIsUnfolded] = useState(false);
  const groups = incidentsOf(about ?? Boolean);
  const worst = groups[0]?.cause;
  if (!worst) return null;
  const shown = showsAll ? groups : groups.slice(0, SHOWN_AT_FIRST);
  const leftOut = about ? 0 : (problems.value?.leftOut ?? 0);
  const hidden = groups.length - shown.length;
  return (
    <section class="problems" aria-label="Problems">
      {brief && (
        <button
          type="button"
          class="notice problems-line"
          data-tone={toneOf(worst)}
          aria-expanded={isUnfolded}
          onClick={() => setIsUnfolded(!isUnfolded)}
        >
          <strong>{worst.title}</strong>
          {groups.length > 1 && <span>and {groups.length - 1} more</span>}
          <ChevronDown size={17} />
        </button>
      )}
      {shown.map((group) => (
        <IncidentCard key={group.cause.id} {...group} />
      ))}
      {hidden > 0 && (
        <Button small onClick={() => setShowsAll(true)}>
          Show {counted(hidden, "more problem")}
        </Button>
      )}
      {hidden === 0 && leftOut > 0 && <p class="muted">And {counted(leftOut, "more problem")}.</p>}
    </section>
  );
}

/** Selects the problems of these services, and those that block them. */
export function concerning(rows: Pick<ServiceRow, "id" | "name">[]): (problem: Problem) => boolean {
  return (problem) => rows.some(({ id, name }) => problem.serviceId === id || problem.blockedServices.includes(name));
}

/** Return the incidents that have a selected problem. */
export function incidentsOf(about: (problem: Problem) => boolean): Incident[] {
  const all = problems.value?.problems ?? [];
  const causes = all.filter((problem) => !problem.causeId);
  const incidents = causes.map((cause) => {
    const isSelected = about(cause);
    const consequences = all.filter((problem) => problem.causeId === cause.id && (isSelected || about(problem)));
    return { cause, consequences, isSelected };
  });
  return incidents.filter((incident) => incident.isSelected || incident.consequences.length > 0);
}

/** What failed, what visitors get, and the recommended action. The rest is folded. */
function IncidentCard({ cause, consequences, isSelected }: Incident) {
  const [first, ...alternatives] = offered(cause.repairs);
  const folded = [
    consequences.length > 0 && counted(consequences.length, "consequence"),
    alternatives.length > 0 && counted(alternatives.length, "other action"),
  ].filter(Boolean);
  // What helps a service can be done on its page, except for certificates.
  const command = cause.serviceId && cause.kind !== "route_certificate" ? "" : cause.remedy?.cli;
  const title = (
    <>
      {cause.title}{" "}
      {cause.since && (
        <small aria-live="off">
          <Ago at={cause.since} />
        </small>
      )}
    </>
  );
  return (
    <Notice tone={toneOf(cause)} title={title}>
      {cause.impact && <p class="impact">{cause.impact}</p>}
      <p>{cause.reason}</p>
      <p class="muted">
        {cause.remedy?.action}
        {command && ` On the command line: ${command}.`}
      </p>
      <div class="row incident-actions">
        {first && <RepairButton repair={first} isLikeliest />}
        <Links problem={cause} />
      </div>
      {folded.length > 0 && (
        <details class="incident-details" open={!isSelected}>
          <summary>{folded.join(", ")}</summary>
          <div class="row incident-actions">{alternatives.map(buttonOf)}</div>
          {consequences.map((problem) => (
            <Consequence key={problem.id} problem={problem} cause={cause} />
          ))}
        </details>
      )}
    </Notice>
  );
}

function buttonOf(repair: Repair) {
  return <RepairButton key={`${repair.action} ${repair.target}`} repair={repair} />;
}

function Consequence({ problem, cause }: { problem: Problem; cause: Problem }) {
  const isOfCause = ({ action, target }: Repair) =>
    cause.repairs.some((other) => other.action === action && other.target === target);
  return (
    <div class="consequence">
      <strong>{problem.title}</strong>
      <p>{problem.reason}</p>
      <div class="row incident-actions">
        {problem.repairs.filter((repair) => !isOfCause(repair)).map(buttonOf)}
        <Links problem={problem} />
      </div>
    </div>
  );
}

function Links({ problem }: { problem: Problem }) {
  return (
    <>
      {linksOf(problem)
        .filter(([, href]) => href !== address.value.pathname)
        .map(([text, href]) => (
          <Button key={text} small href={href}>
            {text}
          </Button>
        ))}
    </>
  );
}

function linksOf(problem: Problem): [string, string][] {
  const node = nodes.value.get(problem.nodeId);
  const service = services.value.get(problem.serviceId);
  const links: [string, string][] = [];
  if (problem.logTaskId && may({ name: "ReadLogs" }, service?.name)) {
    links.push(["Last log lines", path("tasks", problem.logTaskId)]);
    if (service?.stack) links.push(["Stack logs", path("stacks", service.stack, "logs")]);
  }
  if (service) links.push(["Service", path("services", service.name)]);
  const followed = problem.kind.startsWith("follow_") && problem.remedy?.target;
  if (followed) links.push(["Stack", path("stacks", followed)]);
  if (node) links.push(["Node", path("nodes", node.name)]);
  return links;
}
