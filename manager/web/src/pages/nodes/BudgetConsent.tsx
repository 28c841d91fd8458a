import type { PreviewNodeChangesResponse } from "@proto/control_pb";
import { useState } from "preact/hooks";
import { Checkbox, Notice } from "@/ui";

/** Tracks whether the user overrides the disruption budgets that forbid a change. Consent ends when they change. */
export function useBudgetConsent(preview?: PreviewNodeChangesResponse) {
  const [agreedTo, setAgreedTo] = useState<string>();
  const blockers = preview?.blockers.join(" ") ?? "";
  const ignoreBudget = agreedTo === blockers;
  return {
    blockers,
    ignoreBudget,
    isBlocked: blockers !== "" && !ignoreBudget,
    agree: (agrees: boolean) => setAgreedTo(agrees ? blockers : undefined),
  };
}

export function BudgetConsent({ blockers, ignoreBudget, agree }: ReturnType<typeof useBudgetConsent>) {
  if (!blockers) return null;
  return (
    <>
      <Notice tone="error" title="A disruption budget forbids this now">
        {blockers}
      </Notice>
      <Checkbox label="Ignore the budget" hint="The service may stop working." value={ignoreBudget} onChange={agree} />
    </>
  );
}
