import { toBinary } from "@bufbuild/protobuf";
import {
  Control,
  type DeployStackRequest,
  DeployStackRequestSchema,
  type DeployStackResponse,
} from "@proto/control_pb";
import { useRef, useState } from "preact/hooks";
import { call } from "@/api/calls";
import { type ApiError, asApiError } from "@/api/errors";
import { type Base, type Draft, isSameDeploy, requestOf } from "./drafts";
import { checkSizes } from "./uploads";

/** How far one version of a draft has come. */
interface Attempt {
  draft: Draft;
  request: DeployStackRequest;
  pending?: "Planning" | "Deploying";
  plan?: DeployStackResponse;
  result?: DeployStackResponse;
  /** The deploy that has the result. */
  base?: Base;
  error?: ApiError;
}

export type Deployment = ReturnType<typeof useDeployment>;

/** Plan a draft, and deploy exactly what was planned. */
export function useDeployment(draft: Draft, onDeployed: (base: Base) => void) {
  const [attempt, setAttempt] = useState<Attempt>();
  const latest = useRef<Attempt>(null);

  async function run(begun: Attempt, work: () => Promise<Partial<Attempt>>): Promise<void> {
    latest.current = begun;
    setAttempt(begun);
    const outcome = await work().catch((thrown) => ({ error: asApiError(thrown) }));
    if (latest.current === begun) setAttempt({ ...begun, pending: undefined, ...outcome });
  }

  function plan(allowMountChanges = false): Promise<void> {
    const request = { ...requestOf(draft), allowMountChanges };
    return run({ draft, request, pending: "Planning" }, async () => {
      checkSizes([toBinary(DeployStackRequestSchema, request).length]);
      const planned = await call(Control.method.deployStack, { ...request, dryRun: true, showValues: true });
      // With the id, a second try after a lost connection is applied once.
      return {
        plan: planned,
        request: {
          ...request,
          stackVersion: planned.stackVersion,
          requestId: crypto.getRandomValues(new Uint32Array(4)).join("-"),
        },
      };
    });
  }

  async function deploy(): Promise<void> {
    if (!attempt) return;
    await run({ ...attempt, pending: "Deploying", error: undefined }, async () => {
      const result = await call(Control.method.deployStack, attempt.request);
      // A deploy that changes nothing has no version.
      const base = { stack: attempt.request.name, version: result.version || (attempt.request.stackVersion ?? 0n) };
      onDeployed(base);
      return { result, base };
    });
  }

  return { attempt, isOutdated: attempt !== undefined && !isSameDeploy(attempt.draft, draft), plan, deploy };
}
