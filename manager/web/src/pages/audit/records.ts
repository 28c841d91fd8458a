/** Records of the audit log, which the manager sends as JSON. */

interface ChangedObject {
  verb?: string;
  kind?: string;
  name?: string;
  /** The values before and after, by field; none where they may be confidential. */
  changed?: Record<string, unknown[]>;
  /** Stands for this many objects that the record has no room for. */
  more?: number;
}

export interface AuditRecord {
  position: number;
  at: string;
  user: string;
  role?: string;
  address?: string;
  method: string;
  outcome: "done" | "denied" | "failed";
  objects?: ChangedObject[];
  program?: string;
  reason?: string;
  ended?: string;
  times?: number;
  /** Of a summary of refusals: when the first came, and what they asked for. */
  since?: string;
  methods?: string[];
}

const SHOWN_OBJECTS = 3;
const SHOWN_CHANGES = 3;
const PART_OF_TIME = /(?<=_at)\.(seconds|nanos)$/;
/** By kind, the manager's notes on work that the action names already. The whole record has them. */
const NOTES: Record<string, string[]> = {
  backup_series: ["run", "restore"],
  backup_target: ["state"],
  volume: ["move"],
};
const decoder = new TextDecoder();

export function parseRecord(line: Uint8Array): AuditRecord {
  return JSON.parse(decoder.decode(line));
}

/** Return the call in words: "Update service". */
export function actionOf({ method, since }: AuditRecord): string {
  return since ? "Summary of refusals" : inWords(method);
}

/** Say what a summary of refusals stands for; nothing for another record. */
export function summaryOf({ since, methods = [] }: AuditRecord): string {
  return since ? `Since ${new Date(since).toLocaleString()}: ${methods.map(inWords).join(", ")}. The first:` : "";
}

function inWords(method: string): string {
  return method.replace(/\B[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`);
}

/** Name the first objects of a record, and count the others. */
export function objectsOf({ objects = [] }: AuditRecord): string {
  const named = objects.filter((object) => object.kind).slice(0, SHOWN_OBJECTS);
  const more = objects.reduce((count, object) => count + (object.more ?? 1), -named.length);
  return named.map(({ kind, name }) => `${kind} ${name}`).join(", ") + (more ? ` and ${more} more` : "");
}

/** Say what was updated: "replicated.replicas: 2 → 3". */
export function changesOf({ objects = [] }: AuditRecord): string {
  const updated = objects.slice(0, SHOWN_OBJECTS).filter((object) => object.verb === "update");
  const fields = updated.flatMap(fieldsOf);
  const changes = fields.map(([field, values]) =>
    values.length && !PART_OF_TIME.test(field) ? `${field}: ${values.join(" → ")}` : field.replace(PART_OF_TIME, ""),
  );
  const distinct = [...new Set(changes)];
  return distinct.slice(0, SHOWN_CHANGES).join(", ") + (distinct.length > SHOWN_CHANGES ? ", …" : "");
}

function fieldsOf({ kind = "", changed = {} }: ChangedObject): [string, unknown[]][] {
  const isNote = (field: string) => NOTES[kind]?.some((note) => `${field}.`.startsWith(`${note}.`));
  return Object.entries(changed).filter(([field]) => !isNote(field));
}
