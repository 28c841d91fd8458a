import type { User } from "@proto/objects_pb";
import { abilities } from "@/api/overview";
import { Badge, Status } from "@/ui";
import { nameOf } from "./subjects";

export function isYou(user: User): boolean {
  return nameOf(user) === abilities.value?.user;
}

export function UserStatus({ user }: { user: User }) {
  return (
    <span class="row">
      {user.spec?.disabled ? <Status tone="neutral">disabled</Status> : <Status tone="ok">active</Status>}
      {user.oidc && <Badge>single sign-on</Badge>}
      {isYou(user) && <Badge tone="busy">you</Badge>}
    </span>
  );
}
