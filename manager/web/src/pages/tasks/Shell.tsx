import "./shell.css";
import type { ProcessEnd } from "@proto/containers_pb";
import type { Task } from "@proto/objects_pb";
import type { Terminal } from "@xterm/xterm";
import { useEffect, useRef, useState } from "preact/hooks";
import { Button, Checkbox, Empty, ErrorNotice, Notice, Status, TextField, toast } from "@/ui";
import { hasProcesses } from "./taskFacts";
import { openTerminal, runIn } from "./terminal";
import { wordsOf } from "./words";

const BEST_SHELL = ["sh", "-c", "command -v bash >/dev/null && exec bash; exec sh"];

interface Start {
  taskId: string;
  command: string[];
}

interface Progress {
  state: "Connecting" | "Connected" | "Closed";
  end?: ProcessEnd;
  error?: unknown;
}

/** A shell in a task's container. It never starts again by itself: what is typed must not reach another process. */
export function Shell({ task }: { task: Task }) {
  const [start, setStart] = useState<Start>();
  const [program, setProgram] = useState("");
  const { screen, progress, isSpoken, setSpoken } = useTerminal(start);
  const runs = hasProcesses(task);
  useEffect(() => {
    if (runs && !start) setStart({ taskId: task.id, command: BEST_SHELL });
  }, [runs, start, task.id]);
  if (!start) return runs ? null : <Empty title="No shell">The task is not running.</Empty>;

  function startAgain(event: Event): void {
    event.preventDefault();
    const words = wordsOf(program);
    if (words) setStart({ taskId: task.id, command: words.length > 0 ? words : BEST_SHELL });
    else toast("The program has a quote that is not closed, or ends with a backslash.", "error");
  }

  return (
    <div class="column">
      <ErrorNotice error={progress.error} />
      {progress.end && <Ending end={progress.end} />}
      <form class="toolbar" onSubmit={startAgain}>
        <Status tone={progress.state === "Connected" ? "ok" : "neutral"}>{progress.state}</Status>
        <span class="shell-hint muted">Shift+Tab leaves the terminal.</span>
        {progress.state === "Closed" && runs && (
          <>
            <TextField label="Program" placeholder="Program: bash or sh" value={program} onChange={setProgram} />
            <Button submit kind="primary">
              Start again
            </Button>
          </>
        )}
        <Checkbox label="Screen reader" value={isSpoken} onChange={setSpoken} />
      </form>
      <div class="shell">
        <div ref={screen} />
      </div>
    </div>
  );
}

function useTerminal(start?: Start) {
  const screen = useRef<HTMLDivElement>(null);
  const [terminal, setTerminal] = useState<Terminal>();
  const [progress, setProgress] = useState<Progress>({ state: "Connecting" });
  const [isSpoken, setSpoken] = useState(false);
  useEffect(() => {
    if (!start || !screen.current) return;
    const leaving = new AbortController();
    const opened = openTerminal(screen.current, leaving.signal);
    opened.focus();
    setTerminal(opened);
    setProgress({ state: "Connecting" });
    runIn(opened, start, leaving.signal, () => setProgress({ state: "Connected" })).then(
      (end) => setProgress({ state: "Closed", end }),
      (error) => setProgress({ state: "Closed", error }),
    );
    return () => leaving.abort();
  }, [start]);
  useEffect(() => {
    if (terminal) terminal.options.screenReaderMode = isSpoken;
  }, [terminal, isSpoken]);
  return { screen, progress, isSpoken, setSpoken };
}

function Ending({ end }: { end: ProcessEnd }) {
  if (end.error)
    return (
      <Notice tone="error" title={end.error}>
        Some images have no shell. If this one has it elsewhere, give its path as the program.
      </Notice>
    );
  return (
    <Notice>
      {end.detached ? "You have detached; the shell keeps running." : `The shell ended with exit code ${end.exitCode}.`}
    </Notice>
  );
}
