/**
 * Plans a restore, starts it, and follows it.
 *
 * The plan's id goes into the address before the request is sent, and the manager stores it with each restore. So the
 * outcome is read from the cluster's state, also after a reload or a lost answer.
 */
import { BackupRestores, type RestoreBackupsResponse } from "@proto/backup_restores_pb";
import type { BackupSeries } from "@proto/backup_state_pb";
import { Backups } from "@proto/backups_pb";
import { ObjectKind } from "@proto/objects_pb";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { type ApiError, asApiError } from "@/api/errors";
import { useQuery } from "@/api/hooks";
import { queryParameter } from "@/app/router";
import { nameOf, shownNameOf } from "@/resources/objects";
import { Button, ErrorNotice, Loaded, Page, Spinner } from "@/ui";
import { chosenRequest, RestoreChoices } from "./RestoreChoices";
import { RestoreNotice, RestoreOutcome } from "./RestoreOutcome";
import { type Confirm, RestorePlan } from "./RestorePlan";
import { Unprotected } from "./Unprotected";

const PARENTS: [string, string][] = [["Backups", "/backups"]];

export function RestorePage() {
  const [planId, setPlanId] = queryParameter("plan");
  const [attempt, setAttempt] = useState<{ isPending?: boolean; refusal?: ApiError }>({});
  const request = chosenRequest();
  async function start({ planId: confirmedPlan, restores }: RestoreBackupsResponse): Promise<void> {
    const isSecondTap = queryParameter("plan")[0] === confirmedPlan;
    if (isSecondTap) return;
    setPlanId(confirmedPlan);
    setAttempt({ isPending: true });
    const confirmedNodes = Object.fromEntries(restores.map(({ seriesId, nodeName }) => [seriesId, nodeName]));
    try {
      await call(BackupRestores.method.restoreBackups, { ...request, confirmedPlan, confirmedNodes });
      setAttempt({});
    } catch (thrown) {
      const error = asApiError(thrown);
      // Without an answer the restore may have begun, which the state tells.
      setAttempt(error.isTransient ? {} : { refusal: error });
      if (!error.isTransient) setPlanId("");
    }
  }
  return (
    <Page title={`Restore ${request.volume || `the data of ${request.fromNode || "a node"}`}`} parents={PARENTS}>
      <ErrorNotice error={attempt.refusal} />
      {attempt.isPending ? (
        <Spinner label="Starting" />
      ) : (
        <Step planId={planId} onFollow={setPlanId} onConfirm={start} />
      )}
    </Page>
  );
}

interface StepProps {
  planId: string;
  onFollow: (planId: string) => void;
  onConfirm: Confirm;
}

function Step({ planId, onFollow, onConfirm }: StepProps) {
  const reading = useQuery(Backups.method.listBackups, {}, [ObjectKind.BACKUP_SERIES, ObjectKind.VOLUME]);
  if (!reading.data) return <Loaded reading={reading}>{() => null}</Loaded>;
  const { volume, fromNode, into } = chosenRequest();
  const all = reading.data.backups.flatMap(({ series }) => series ?? []);
  if (planId) {
    return (
      <>
        <ErrorNotice error={reading.error} />
        <RestoreOutcome
          restored={all.filter(({ restore }) => restore?.planId === planId)}
          onRetry={() => onFollow("")}
        />
        {!volume && <Unprotected rows={reading.data.unprotected.filter(({ nodeName }) => nodeName === fromNode)} />}
      </>
    );
  }
  const isChosen = (series: BackupSeries) =>
    volume ? [nameOf(series), shownNameOf(series)].includes(volume) : series.restore?.sourceNodeName === fromNode;
  const chosen = all.filter(isChosen);
  const replaced = into ? all.filter((series) => nameOf(series) === into) : chosen;
  const underWay = replaced.filter(({ restore }) => restore?.id && !restore.endedS);
  return (
    <>
      {underWay.map((series) => (
        <RestoreNotice key={series.id} series={series}>
          {series.restore?.planId && (
            <Button small onClick={() => onFollow(series.restore?.planId ?? "")}>
              Follow
            </Button>
          )}
        </RestoreNotice>
      ))}
      <RestorePlan key={underWay.length} onConfirm={onConfirm} />
      <RestoreChoices copies={chosen} />
    </>
  );
}
