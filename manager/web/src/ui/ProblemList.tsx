import type { Problem } from "@proto/overview_pb";
import { useState } from "preact/hooks";
import { may, nodes, problems, services } from "@/api/overview";
import { address, path } from "@/app/router";
import { Button } from "./buttons";
import { counted } from "./format";
import { Notice } from "./notices";
import { toneOf } from "./status";
import { Ago } from "./time";

const SHOWN_AT_FIRST = 4;

/** What is wrong, with reasons and remedies: all of it, or what `about` selects. */
export function ProblemList({ about }: { about?: (problem: Problem) => boolean }) {
  const [showsAll, setShowsAll] = useState(false);
  const selected = problems.value?.problems.filter(about ?? Boolean) ?? [];
  if (selected.length === 0) return null;
  const shown = showsAll ? selected : selected.slice(0, SHOWN_AT_FIRST);
  const leftOut = about ? 0 : (problems.value?.leftOut ?? 0);
  const hidden = selected.length - shown.length;
  return (
    <section class="problems" aria-label="Problems">
      {shown.map((problem) => (
        <ProblemNotice key={problem.id} problem={problem} />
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

function ProblemNotice({ problem }: { problem: Problem }) {
  const title = (
    <>
      {problem.title}{" "}
      {problem.since && (
        <small aria-live="off">
          <Ago at={problem.since} />
        </small>
      )}
    </>
  );
  // What helps a service can be done on its page, except for certificates.
  const command = problem.serviceId && problem.kind !== "route_certificate" ? "" : problem.remedy?.cli;
  const actions = linksOf(problem)
    .filter(([, href]) => href !== address.value.pathname)
    .map(([text, href]) => (
      <Button key={text} small href={href}>
        {text}
      </Button>
    ));
  return (
    <Notice tone={toneOf(problem)} title={title} actions={actions.length > 0 && actions}>
      <p>{problem.reason}</p>
      <p class="muted">
        {problem.remedy?.action}
        {command && ` On the command line: ${command}.`}
      </p>
    </Notice>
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
  if (node) links.push(["Node", path("nodes", node.name)]);
  return links;
}
