/** States and amounts. Colour never stands alone: each comes with a word or a number. */
import { type Judgement, Severity } from "@proto/overview_pb";
import type { ComponentChildren } from "preact";

export type Tone = "neutral" | "ok" | "busy" | "warning" | "error";

const TONES: Record<Severity, Tone> = {
  [Severity.NONE]: "neutral",
  [Severity.OK]: "ok",
  [Severity.BUSY]: "busy",
  [Severity.WARNING]: "warning",
  [Severity.ERROR]: "error",
};
const NEARLY_FULL = 0.9;

export function toneOf(judged?: { severity: Severity }): Tone {
  return TONES[judged?.severity ?? Severity.NONE];
}

/** A state: a dot and a word. */
export function Status({ tone, title, children }: { tone: Tone; title?: string; children: ComponentChildren }) {
  return (
    <span class="status" data-tone={tone} title={title}>
      {children}
    </span>
  );
}

/** The manager's judgement as a Status. */
export function Judged({ judgement }: { judgement?: Judgement }) {
  if (!judgement) return null;
  return (
    <Status tone={toneOf(judgement)} title={judgement.reason}>
      {judgement.state}
    </Status>
  );
}

/** A property that is not a state, such as a role. */
export function Badge({ tone = "neutral", children }: { tone?: Tone; children: ComponentChildren }) {
  return (
    <span class="badge" data-tone={tone}>
      {children}
    </span>
  );
}

/** An object's labels. */
export function Labels({ labels = {} }: { labels?: Record<string, string> }) {
  const keys = Object.keys(labels).sort();
  if (keys.length === 0) return <span class="muted">None</span>;
  return (
    <span class="labels">
      {keys.map((key) => (
        <code key={key}>{labels[key] ? `${key}=${labels[key]}` : key}</code>
      ))}
    </span>
  );
}

interface MeterProps {
  label: string;
  /** From 0 to 1; undefined when there is no reading. */
  fraction?: number;
  /** Shown in place of the percentage. */
  text?: string;
  title?: string;
  /** By default a meter that is nearly full warns. */
  tone?: Tone;
}

/** A labelled bar. Put several into an element of the class `meters`. */
export function Meter({ label, fraction, text, title, tone }: MeterProps) {
  const share = Math.min(fraction ?? 0, 1);
  return (
    <div class="meter" title={title} data-tone={tone ?? (share >= NEARLY_FULL ? "warning" : "busy")}>
      <span>{label}</span>
      <b>{text ?? (fraction === undefined ? "–" : `${Math.round(100 * fraction)}%`)}</b>
      <div>
        <div style={{ width: `${100 * share}%` }} />
      </div>
    </div>
  );
}
