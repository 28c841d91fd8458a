/** What the user has typed. It outlives the view, but is never written to the browser's storage: it has passwords. */
import { create } from "@bufbuild/protobuf";
import { type DeployStackRequest, DeployStackRequestSchema, type GetStackSourceResponse } from "@proto/control_pb";
import { useState } from "preact/hooks";
import { session } from "@/api/session";

/** What the manager's messages call the compose file. */
export const COMPOSE_FILE = "compose.yaml";

export interface DraftFile {
  path: string;
  /** Undefined if it is not text. */
  text?: string;
  /** The bytes of an upload, which are sent until its text is edited. */
  data?: Uint8Array;
  isOverride?: boolean;
  /** Of a tab that is only offered: it is not sent while it is empty. */
  isOptional?: boolean;
}

export interface Draft {
  name: string;
  /** The compose file comes first. */
  files: DraftFile[];
  prune: boolean;
  base?: Base;
}

/** The deploy that a draft builds on: the one that it was loaded from, or its own latest. */
export interface Base {
  stack: string;
  version: bigint;
  /** Only of one that was loaded. */
  origin?: GetStackSourceResponse;
}

const undeployed = new Map<string, Draft>();

addEventListener("beforeunload", (event) => {
  if (undeployed.size > 0 && session.value?.user) event.preventDefault();
});

/** Return the draft for a stack, or for a new one if `stack` is empty, and the ways to change it. */
export function useDraft(stack: string, origin?: GetStackSourceResponse) {
  const key = `${session.value?.user}/${stack}`;
  const [draft, setDraft] = useState(() => undeployed.get(key) ?? newDraft(stack, origin));
  return {
    draft,
    isChanged: undeployed.has(key),
    change(changes: Partial<Draft>): void {
      const changed = { ...(undeployed.get(key) ?? draft), ...changes };
      undeployed.set(key, changed);
      setDraft(changed);
    },
    discard(): void {
      undeployed.delete(key);
      setDraft(newDraft(stack, origin));
    },
    markDeployed(base: Base): void {
      const latest = undeployed.get(key) ?? draft;
      if (isSameDeploy(latest, draft)) undeployed.delete(key);
      else undeployed.set(key, { ...latest, base });
      setDraft({ ...latest, base });
    },
  };
}

/** Say whether the user has changed nothing between these drafts. */
export function isSameDeploy(left: Draft, right: Draft): boolean {
  return left.files === right.files && left.name === right.name && left.prune === right.prune;
}

/** Return the change to these files. The name follows the file's `name:`, unless the user has typed another. */
export function withFiles(draft: Draft, files: DraftFile[]): Partial<Draft> {
  const isNameFree = !draft.base && ["", nameIn(draft.files)].includes(draft.name);
  return { files, name: (isNameFree && nameIn(files)) || draft.name };
}

function nameIn([composeFile]: DraftFile[]): string {
  return composeFile?.text?.match(/^name:[ \t]+(["']?)([\w-]+)\1[ \t]*(#.*)?$/m)?.[2] ?? "";
}

function newDraft(name: string, origin?: GetStackSourceResponse): Draft {
  const others = origin?.files.map(({ path, content }) => ({
    path,
    text: content.case === "text" ? content.value : "",
  }));
  const files = [
    { path: COMPOSE_FILE, text: origin?.source ?? "" },
    ...(others ?? [{ path: ".env", text: "", isOptional: true }]),
  ];
  const base = origin && { stack: name, version: origin.version ?? 0n, origin };
  return { name, files, prune: origin !== undefined, base };
}

/** Return the request that deploys a draft. */
export function requestOf({ name, prune, files: [composeFile, ...others] }: Draft): DeployStackRequest {
  const sent = others.filter((file) => file.text || !file.isOptional);
  return create(DeployStackRequestSchema, {
    name: name.trim(),
    source: composeFile?.text,
    prune,
    compose: {
      keepDeployed: true,
      overrides: sent.filter((file) => file.isOverride).map((file) => file.path),
      files: sent.map(({ path, data, text }) => ({
        path,
        content: { case: "data" as const, value: data ?? new TextEncoder().encode(text) },
      })),
    },
  });
}
