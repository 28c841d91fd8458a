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
  /** What the stack had when the edit began. */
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
    markDeployed(): void {
      if (undeployed.get(key) === draft) undeployed.delete(key);
    },
  };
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
  return { name, files, prune: origin !== undefined, origin };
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
