import type { RemoveRequestSchema, RemoveResponseSchema } from "@proto/control_pb";
import { Trash2 } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { call, type Method } from "@/api/calls";
import { may } from "@/api/overview";
import { navigate, path } from "@/app/router";
import { ActionDialog, DialogButton, Notice, toast } from "@/ui";
import { nameOf, ServiceLinks, type StoredObject } from "./objects";

export type RemoveMethod = Method<typeof RemoveRequestSchema, typeof RemoveResponseSchema>;

interface RemoveButtonProps {
  noun: string;
  method: RemoveMethod;
  object: StoredObject;
  /** The services that use it. */
  services?: string[];
  /** What is lost. */
  children: ComponentChildren;
}

/** Removes a network, secret or config after a confirmation, and then shows the list of its kind. */
export function RemoveButton({ noun, method, object, services = [], children }: RemoveButtonProps) {
  const name = nameOf(object);
  if (!may(method, name)) return null;
  async function remove(): Promise<void> {
    await call(method, { id: object.id });
    toast(`Removed the ${noun} ${name}.`);
    navigate(path(`${noun}s`), { replace: true });
  }
  return (
    <DialogButton label="Remove" kind="danger" icon={Trash2}>
      {(close) => (
        <ActionDialog danger title={`Remove ${name}`} action={`Remove ${noun}`} onSubmit={remove} onClose={close}>
          <p>{children}</p>
          {services.length > 0 && (
            <Notice tone="warning" title="Change or remove the services that use it first">
              <ServiceLinks names={services} />
            </Notice>
          )}
        </ActionDialog>
      )}
    </DialogButton>
  );
}
