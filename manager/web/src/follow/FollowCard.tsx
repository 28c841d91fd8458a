import { type FollowStatus, StackFollows, FollowStatus_State as State } from "@proto/stack_follows_pb";
import { call } from "@/api/calls";
import { useQuery } from "@/api/hooks";
import { may } from "@/api/overview";
import { path } from "@/app/router";
import { plainText } from "@/logs/plainText";
import { ActionDialog, Ago, Button, Card, CodeBlock, DialogButton, Facts } from "@/ui";
import { FollowDialog } from "./FollowDialog";
import { Commit, FOLLOW_KINDS, FollowState } from "./follows";
import { PreviewTable } from "./PreviewTable";

const { getStackFollow, syncStack, unfollowStack } = StackFollows.method;

interface FollowProps {
  name: string;
  status: FollowStatus;
}

/** What a stack follows, and how the last attempt went. `listed` stands in until the leader has sent the log. */
export function FollowCard({ name, listed }: { name: string; listed: FollowStatus }) {
  const reading = useQuery(getStackFollow, { name }, FOLLOW_KINDS, (answer) => isAtWork(answer.status));
  const status = reading.data?.status ?? listed;
  const { spec, attempt, setUpBy, preview } = status.follow ?? {};
  return (
    <Card title="Repository" actions={may(syncStack, name) && <Actions name={name} status={status} />}>
      <Facts
        facts={{
          Follows: <code>{spec?.url}</code>,
          Branch: spec?.previews?.branches || spec?.branch || attempt?.branch,
          "Preview of": preview && <a href={path("stacks", preview.of)}>{preview.of}</a>,
          "Previews may use": spec?.previews?.allowed.join(", "),
          Path: spec?.path,
          Commit: attempt?.commit && <Commit attempt={attempt} />,
          State: (
            <>
              <FollowState status={status} />
              <p>{status.reason}</p>
              {status.remedy?.action && <p class="muted">{status.remedy.action}</p>}
            </>
          ),
          "Last attempt": attempt && <Ago at={attempt.startedAt} />,
          "Set up by": setUpBy,
        }}
      />
      {spec?.previews && <PreviewTable status={status} />}
      {attempt?.log && (
        <details open={isAtWork(status) || status.state === State.FAILED}>
          <summary>Log of the last attempt</summary>
          <CodeBlock text={attempt.log.split("\n").map(plainText).join("\n")} />
        </details>
      )}
    </Card>
  );
}

function isAtWork(status?: FollowStatus): boolean {
  return status?.state === State.CHECKING || status?.state === State.DEPLOYING;
}

function Actions({ name, status }: FollowProps) {
  const resume = () => call(syncStack, { name, resume: true });
  const hasPreviews = Boolean(status.follow?.spec?.previews);
  return (
    <>
      {status.state === State.SUSPENDED ? (
        <DialogButton small kind="primary" label="Resume">
          {(close) => (
            <ActionDialog title={`Resume following for ${name}`} action="Resume" onSubmit={resume} onClose={close}>
              <p>The branch's latest commit is deployed now. That undoes a stop or a rollback.</p>
              {hasPreviews && <p>Previews whose branches are gone are removed with their volumes.</p>}
            </ActionDialog>
          )}
        </DialogButton>
      ) : (
        <Button small onClick={() => call(syncStack, { name })}>
          {status.state === State.FAILED ? "Try again" : "Check now"}
        </Button>
      )}
      {!status.follow?.preview && (
        <DialogButton small label="Settings">
          {(close) => <FollowDialog status={status} onClose={close} />}
        </DialogButton>
      )}
      <DialogButton small label="Stop following">
        {(close) => (
          <ActionDialog
            title={`Stop following for ${name}`}
            action="Stop following"
            danger
            onSubmit={() => call(unfollowStack, { name })}
            onClose={close}
          >
            <p>The stack keeps running, and gets no further commits. The settings and variables are forgotten.</p>
            {hasPreviews && <p>All previews become plain stacks, which nothing removes.</p>}
          </ActionDialog>
        )}
      </DialogButton>
    </>
  );
}
