import { Ca } from "@proto/ca_pb";
import { Control } from "@proto/control_pb";
import type { User } from "@proto/objects_pb";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { may } from "@/api/overview";
import { navigate } from "@/app/router";
import { ActionDialog, Button, Checkbox, counted, DialogButton, Notice, TextField, toast } from "@/ui";
import { validCredentials } from "./Credentials";
import { UserEditor } from "./editors";
import { nameOf } from "./subjects";
import { isYou } from "./UserStatus";

interface UserDialogProps {
  user: User;
  onClose: () => void;
}

export function UserActions({ user }: { user: User }) {
  const mayUpdate = may(Control.method.updateUser);
  return (
    <>
      {mayUpdate && !user.oidc && (
        <DialogButton label="Edit">{(close) => <UserEditor subject={user} onClose={close} />}</DialogButton>
      )}
      {may(Ca.method.setPassword) && !user.oidc && (
        <DialogButton label="Set password">{(close) => <PasswordDialog user={user} onClose={close} />}</DialogButton>
      )}
      {mayUpdate && user.spec?.disabled && <Button onClick={() => setDisabled(user, false)}>Enable</Button>}
      {mayUpdate && !user.spec?.disabled && (
        <DialogButton label="Disable">{(close) => <DisableDialog user={user} onClose={close} />}</DialogButton>
      )}
      {may(Control.method.removeUser) && (
        <DialogButton label="Remove" kind="danger">
          {(close) => <RemoveDialog user={user} onClose={close} />}
        </DialogButton>
      )}
    </>
  );
}

function setDisabled({ id, meta, spec }: User, disabled: boolean) {
  return call(Control.method.updateUser, { id, version: meta?.version, spec: spec && { ...spec, disabled } });
}

function PasswordDialog({ user, onClose }: UserDialogProps) {
  const [password, setPassword] = useState("");
  const [repeated, setRepeated] = useState("");
  const [removes, setRemoves] = useState(false);
  async function save(): Promise<void> {
    if (!removes && password !== repeated) throw new Error("The two passwords differ; type them again.");
    await call(Ca.method.setPassword, { user: user.id, password: removes ? "" : password });
    toast(`${removes ? "Removed" : "Set"} the password of ${nameOf(user)}.`);
  }
  const input = { type: "password", autocomplete: "new-password", required: true, disabled: removes } as const;
  return (
    <ActionDialog
      title={`Password of ${nameOf(user)}`}
      action={removes ? "Remove password" : "Set password"}
      danger={removes}
      onSubmit={save}
      onClose={onClose}
    >
      <p>Sessions and contexts that began with the old password end at once.</p>
      <TextField label="New password" {...input} value={password} onChange={setPassword} />
      <TextField label="Repeat it" {...input} value={repeated} onChange={setRepeated} />
      <Checkbox label="Remove the password instead" value={removes} onChange={setRemoves} />
    </ActionDialog>
  );
}

function DisableDialog({ user, onClose }: UserDialogProps) {
  return (
    <ActionDialog
      title={`Disable ${nameOf(user)}?`}
      action="Disable user"
      danger
      onSubmit={() => setDisabled(user, true)}
      onClose={onClose}
    >
      <LostAccess user={user} />
      <p>Enabling the user restores them.</p>
    </ActionDialog>
  );
}

function RemoveDialog({ user, onClose }: UserDialogProps) {
  async function remove(): Promise<void> {
    await call(Control.method.removeUser, { id: user.id });
    toast(`Removed the user ${nameOf(user)}.`);
    navigate("/users", { replace: true });
  }
  return (
    <ActionDialog title={`Remove ${nameOf(user)}?`} action="Remove user" danger onSubmit={remove} onClose={onClose}>
      <LostAccess user={user} />
      <p>
        {user.oidc
          ? "The next login through single sign-on creates the user again. To keep the person out, disable the user."
          : "This cannot be undone. What the user deployed keeps running."}
      </p>
    </ActionDialog>
  );
}

function LostAccess({ user }: { user: User }) {
  return (
    <>
      {isYou(user) && <Notice tone="warning">This is your own user, so you will be logged out.</Notice>}
      <p>
        The user's logins and {counted(validCredentials(user).length, "session or token", "sessions and tokens")} stop
        working at once.
      </p>
    </>
  );
}
