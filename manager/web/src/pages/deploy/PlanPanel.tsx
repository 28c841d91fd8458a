import type { FileRemark } from "@proto/types_pb";
import { ListChecks, Rocket } from "lucide-preact";
import type { ApiError } from "@/api/errors";
import { MountConsent, PlanView, Remarks } from "@/changes/PlanView";
import { Button, Card, Empty, ErrorNotice, Notice, Spinner } from "@/ui";
import type { Deployment } from "./useDeployment";

interface PlanPanelProps {
  deployment: Deployment;
  /** What the user has to do before a plan can be made; empty if nothing. */
  missing: string;
  onShow: (remark: FileRemark) => void;
}

export function PlanPanel({ deployment, missing, onShow }: PlanPanelProps) {
  const { attempt, isOutdated } = deployment;
  const error = attempt?.error;
  const isVoid = isOutdated || attempt?.result || (error && !error.isTransient);
  const plan = isVoid ? undefined : attempt?.plan;
  const isAllowed = !isVoid && attempt?.request.allowMountChanges === true;
  const needsConsent = Boolean(plan?.objections.length) && !isAllowed;
  const planButton = (
    <Button
      kind={plan ? undefined : "primary"}
      icon={ListChecks}
      disabled={missing !== "" || attempt?.pending === "Deploying"}
      onClick={() => deployment.plan()}
    >
      Plan
    </Button>
  );
  return (
    <Card title="Changes" actions={planButton}>
      {plan && <PlanView plan={plan} onShow={onShow} />}
      {error && <Refusal error={error} onShow={onShow} />}
      {attempt?.pending && <Spinner label={attempt.pending} />}
      {!plan && !error && !attempt?.pending && (
        <Empty
          title={
            isOutdated ? "Plan again to see what your edit changes" : "Nothing happens before you have seen the plan"
          }
        >
          {missing}
        </Empty>
      )}
      {(needsConsent || isAllowed) && attempt?.pending !== "Deploying" && (
        <MountConsent value={isAllowed} onChange={deployment.plan} />
      )}
      {plan && (
        <div class="dialog-actions">
          <Button kind="primary" icon={Rocket} disabled={needsConsent} onClick={deployment.deploy}>
            Deploy
          </Button>
        </div>
      )}
    </Card>
  );
}

function Refusal({ error, onShow }: { error: ApiError } & Pick<PlanPanelProps, "onShow">) {
  if (!error.detail?.problems.length) return <ErrorNotice error={error} />;
  return (
    <Notice tone="error" title={error.detail.cause}>
      <Remarks remarks={error.detail.problems} onShow={onShow} />
    </Notice>
  );
}
