/** How restores go, as the cluster's state has it. */
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { BackupRestore_Phase as Phase } from "@proto/backup_restore_state_pb";
import type { BackupSeries } from "@proto/backup_state_pb";
import { Backups } from "@proto/backups_pb";
import type { ComponentChildren } from "preact";
import { call } from "@/api/calls";
import { may, nodes } from "@/api/overview";
import { ProblemList } from "@/repairs/ProblemList";
import { nameOf, shownNameOf } from "@/resources/objects";
import { ActionDialog, Ago, Button, DialogButton, Notice, type Tone } from "@/ui";

const { cancelBackups } = Backups.method;
const ENDS: Partial<Record<Phase, [Tone, string]>> = {
  [Phase.DONE]: ["ok", "Restored"],
  [Phase.FAILED]: ["error", "Failed to restore"],
};
const PARTIAL: [Tone, string] = ["warning", "Partly restored"];

/** The restores of one plan and, once they have ended, what is still wrong. */
export function RestoreOutcome({ restored, onRetry }: { restored: BackupSeries[]; onRetry: () => void }) {
  const retry = (
    <Button small onClick={onRetry}>
      Plan again
    </Button>
  );
  if (restored.length === 0) {
    return (
      <Notice tone="warning" title="The cluster has no record of this restore" actions={retry}>
        Its request has not arrived, or a later restore has taken its place.
      </Notice>
    );
  }
  return (
    <>
      {restored.map((series) => (
        <RestoreNotice key={series.id} series={series}>
          {series.restore?.phase === Phase.FAILED && retry}
        </RestoreNotice>
      ))}
      {restored.every(({ restore }) => restore?.endedS) ? (
        <ProblemList />
      ) : (
        <p class="muted">It goes on without this page.</p>
      )}
    </>
  );
}

/** The latest restore of a series. The children are further buttons. */
export function RestoreNotice({ series, children }: { series: BackupSeries; children?: ComponentChildren }) {
  const { restore, spec } = series;
  if (!restore) return null;
  const end = restore.phase === Phase.DONE && restore.isPartial ? PARTIAL : ENDS[restore.phase];
  const [tone, verb] = end ?? ["busy", "Restoring"];
  const node = nodes.value.get(restore.nodeId);
  const volume = restore.volume === nameOf(series) ? shownNameOf(series) : restore.volume;
  const title = (
    <>
      {verb} {volume} {node && `on ${node.name} `}
      <small aria-live="off">
        <Ago at={timestampFromMs(1000 * Number(restore.endedS || restore.startedS))} />
      </small>
    </>
  );
  const mayCancel = !restore.endedS && may(cancelBackups, spec?.owner);
  const actions = (children || mayCancel) && (
    <>
      {children}
      {mayCancel && <CancelButton volume={nameOf(series)} />}
    </>
  );
  return (
    <Notice tone={tone} title={title} actions={actions}>
      {[restore.message, ...restore.warnings].join("\n").trim()}
    </Notice>
  );
}

function CancelButton({ volume }: { volume: string }) {
  const cancel = () => call(cancelBackups, { volumes: [volume] });
  return (
    <DialogButton small label="End">
      {(close) => (
        <ActionDialog
          danger
          title={`End the restore of ${volume}`}
          action="End restore"
          onClose={close}
          onSubmit={cancel}
        >
          <p>
            This ends all backups and restores of {volume} that are under way, and those that go together with them.
          </p>
        </ActionDialog>
      )}
    </DialogButton>
  );
}
