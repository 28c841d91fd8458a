/** Differences as the manager has found them. */
import "./changes.css";
import type { FieldDiff } from "@proto/control_pb";
import { Fragment } from "preact";
import type { Tone } from "@/ui";

const TONES: Record<string, Tone> = { "+": "ok", "-": "error", "@": "neutral" };

/** Settings with their old and new values. */
export function FieldDiffs({ fields }: { fields: FieldDiff[] }) {
  if (fields.length === 0) return null;
  return (
    <dl class="field-diffs mono">
      {fields.map(({ key, removed, added }) => (
        <Fragment key={key}>
          <dt>{key}</dt>
          <dd>
            <DiffLines lines={[...removed.map((value) => `- ${value}`), ...added.map((value) => `+ ${value}`)]} />
          </dd>
        </Fragment>
      ))}
    </dl>
  );
}

/** The lines of a unified diff. */
export function DiffLines({ lines }: { lines: string[] }) {
  return (
    <div class="mono">
      {lines.map((line, index) => (
        <div key={index} class="diff-line" data-tone={TONES[line.charAt(0)]}>
          {line}
        </div>
      ))}
    </div>
  );
}
