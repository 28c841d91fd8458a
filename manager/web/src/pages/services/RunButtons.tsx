import { ChangeServicesRequest_Action as Action, Control, ServiceProgress_Verdict } from "@proto/control_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { CircleStop, Play, RotateCw } from "lucide-preact";
import { call } from "@/api/calls";
import { ActionDialog, Button, counted, DialogButton, toast } from "@/ui";

/** Restart, stop and start for a whole stack or, without `stack`, for the services themselves. */
export function RunButtons({ rows, stack }: { rows: ServiceRow[]; stack?: string }) {
  const names = rows.map((row) => row.name).join(", ");
  const targets = stack ? [] : rows.map((row) => ({ service: row.id }));
  const change = (action: Action) => async () => {
    const { warnings } = await call(Control.method.changeServices, { action, stack, targets });
    if (warnings.length > 0) toast(warnings.join(" "), "warning");
  };
  const isStopped = (row: ServiceRow) => row.progress?.verdict === ServiceProgress_Verdict.STOPPED;
  const lasting = rows.filter((row) => !row.job);
  const running = counted(
    lasting.reduce((sum, row) => sum + (row.progress?.running ?? 0n), 0n),
    "running task",
  );
  const hasJobs = lasting.length < rows.length;
  return (
    <>
      {rows.some(isStopped) && (
        <Button icon={Play} onClick={change(Action.START)}>
          Start
        </Button>
      )}
      {!lasting.every(isStopped) && (
        <>
          <DialogButton label="Restart" icon={RotateCw}>
            {(close) => (
              <ActionDialog
                title={`Restart ${stack ?? names}`}
                action="Restart"
                onClose={close}
                onSubmit={change(Action.RESTART)}
              >
                <p>
                  This replaces {running} of {names}, at the pace of an update.
                  {rows.some(isStopped) && " What is stopped starts."}
                  {hasJobs && " Jobs run again, except manual ones."}
                </p>
              </ActionDialog>
            )}
          </DialogButton>
          <DialogButton label="Stop" icon={CircleStop}>
            {(close) => (
              <ActionDialog
                title={`Stop ${stack ?? names}`}
                action="Stop"
                danger
                onClose={close}
                onSubmit={change(Action.STOP)}
              >
                <p>
                  This stops {running} of {names}. Settings and volumes stay for the next start.
                  {hasJobs && " Schedules are suspended, and jobs run to their end."}
                </p>
              </ActionDialog>
            )}
          </DialogButton>
        </>
      )}
    </>
  );
}
