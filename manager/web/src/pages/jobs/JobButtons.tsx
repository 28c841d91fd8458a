import { ChangeServicesRequest_Action as Action, Control } from "@proto/control_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { type CronSchedule, CronSchedule_Concurrency } from "@proto/specs_pb";
import { call } from "@/api/calls";
import { ActionDialog, Button, DialogButton } from "@/ui";

export function JobButtons({ row, schedule, small }: { row: ServiceRow; schedule?: CronSchedule; small?: boolean }) {
  const change = (action: Action) => () =>
    call(Control.method.changeServices, { action, targets: [{ service: row.id }] });
  const replaces = schedule?.concurrency === CronSchedule_Concurrency.REPLACE;
  return (
    <>
      {schedule && !schedule.manual && (
        <Button small={small} onClick={change(schedule.suspended ? Action.START : Action.STOP)}>
          {schedule.suspended ? "Resume" : "Suspend"}
        </Button>
      )}
      <DialogButton label="Run now" small={small}>
        {(close) => (
          <ActionDialog title={`Run ${row.name}`} action="Run now" onClose={close} onSubmit={change(Action.RESTART)}>
            <p>This starts a new run.{replaces && " A run that is still in progress is stopped."}</p>
          </ActionDialog>
        )}
      </DialogButton>
    </>
  );
}
