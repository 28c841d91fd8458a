import type { PreviewNodeChangesResponse } from "@proto/control_pb";
import { useState } from "preact/hooks";
import { Checkbox, Notice } from "@/ui";

/** Tracks whether the user overrides the disruption budgets in the way of a change. A new reason needs new consent. */
export function useBudgetConsent(preview?: PreviewNodeChangesResponse) {
  const [agreedTo, setAgreedTo] = useState<string>();
  const blockers = preview ? [...preview.blockers, ...preview.delays].join(" ") : "";
  const ignoreBudget = agreedTo === blockers;
  return {
    blockers,
    ignoreBudget,
    isBlocked: Boolean(preview?.blockers.length) && !ignoreBudget,
    agree: (agrees: boolean) => setAgreedTo(agrees ? blockers : undefined),
  };
}

export function BudgetConsent({ blockers, ignoreBudget, agree }: ReturnType<typeof useBudgetConsent>) {
  if (!blockers) return null;
  return (
    <>
      <Notice tone="error" title="A disruption budget is in the way">
        {blockers}
      </Notice>
      <Checkbox label="Ignore the budget" hint="The service may stop working." value={ignoreBudget} onChange={agree} />
    </>
  );
}
