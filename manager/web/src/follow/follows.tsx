/** Stacks that follow git repositories: how they are read, and their states and commits in a few words. */
import type { FollowAttempt } from "@proto/follow_state_pb";
import { ObjectKind } from "@proto/objects_pb";
import { type FollowStatus, StackFollows, FollowStatus_State as State } from "@proto/stack_follows_pb";
import { useQuery } from "@/api/hooks";
import { Status, type Tone } from "@/ui";

/** A follow's state also depends on the outcome of its stack's revision. */
export const FOLLOW_KINDS = [ObjectKind.STACK_FOLLOW, ObjectKind.STACK];

const SHORT_HASH = 7;
const LOOKS: Record<State, [Tone, string]> = {
  [State.UNSPECIFIED]: ["neutral", "unknown"],
  [State.CHECKING]: ["busy", "checking"],
  [State.DEPLOYING]: ["busy", "deploying"],
  [State.UPDATING]: ["busy", "updating"],
  [State.CURRENT]: ["ok", "current"],
  [State.FAILED]: ["error", "failed"],
  [State.UNREACHABLE]: ["warning", "unreachable"],
  [State.SUSPENDED]: ["warning", "suspended"],
  [State.REMOVING]: ["busy", "removing"],
};

/** Return the follows by the name of their stack, without logs. There are none until the manager has answered. */
export function useFollows(): Map<string, FollowStatus> {
  const { data } = useQuery(StackFollows.method.listStackFollows, { stale: true }, FOLLOW_KINDS);
  return new Map(data?.follows.map((status) => [status.follow?.spec?.annotations?.name ?? "", status]));
}

export function FollowState({ status }: { status: Pick<FollowStatus, "state" | "reason"> }) {
  const [tone, word] = LOOKS[status.state] ?? LOOKS[State.UNSPECIFIED];
  return (
    <Status tone={tone} title={status.reason}>
      {word}
    </Status>
  );
}

export function Commit({ attempt }: { attempt?: FollowAttempt }) {
  if (!attempt?.commit) return null;
  return (
    <span>
      <code title={attempt.commit}>{attempt.commit.slice(0, SHORT_HASH)}</code> {attempt.subject}
    </span>
  );
}
