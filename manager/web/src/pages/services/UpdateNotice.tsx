import {
  UpdateServiceRequest_Command as Command,
  Control,
  ServiceProgress_Verdict as Verdict,
} from "@proto/control_pb";
import { UpdateStatus_State as State } from "@proto/objects_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { call } from "@/api/calls";
import { may } from "@/api/overview";
import { Ago, Button, Meter, Notice, type Tone } from "@/ui";
import { RollbackButton } from "./ServiceHistory";

interface Phase {
  title: string;
  tone: Tone;
  button: string;
  command: Command;
  isRollback?: boolean;
}

const UNDER_WAY = { tone: "busy", button: "Pause", command: Command.PAUSE } as const;
const PHASES: Partial<Record<State, Phase>> = {
  [State.UPDATING]: { title: "Updating", ...UNDER_WAY },
  [State.CANARY]: { title: "Canary of", tone: "busy", button: "Promote", command: Command.PROMOTE },
  [State.ROLLBACK_STARTED]: { title: "Rolling back", ...UNDER_WAY, isRollback: true },
};

/** A service's update while it moves, with the buttons that steer it. One that is paused or blocked has a problem's card. */
export function UpdateNotice({ row, offersRollback }: { row: ServiceRow; offersRollback?: boolean }) {
  const { update, progress } = row;
  const phase = update && PHASES[update.state];
  if (!phase || !progress || progress.blockedBy || progress.verdict === Verdict.UPDATE_PAUSED) return null;
  const actions = may(Control.method.updateService, row.name) && (
    <>
      <Button small onClick={() => call(Control.method.updateService, { id: row.id, command: phase.command })}>
        {phase.button}
      </Button>
      {offersRollback && !phase.isRollback && <RollbackButton row={row} />}
    </>
  );
  const title = (
    <>
      {phase.title} {row.name}{" "}
      <small aria-live="off">
        <Ago at={update.startedAt} />
      </small>
    </>
  );
  return (
    <Notice tone={phase.tone} title={title} actions={actions}>
      <p>{update.state === State.CANARY ? update.message : progress.waitingFor || update.message}</p>
      {update.state !== State.CANARY && progress.wanted > 0 && (
        <Meter
          label="Tasks up to date"
          tone={phase.tone}
          fraction={Number(progress.upToDate) / Number(progress.wanted)}
          text={`${progress.upToDate} of ${progress.wanted}`}
        />
      )}
    </Notice>
  );
}
