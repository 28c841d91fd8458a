import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { Control, UpdateServiceRequestSchema } from "@proto/control_pb";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { asApiError } from "@/api/errors";
import { MountConsent } from "@/changes/PlanView";
import { toast } from "@/ui";

/** Return a function that updates a service, and the checkbox that appears once the manager asks for consent. */
export function useServiceUpdate() {
  const [isAsked, setAsked] = useState(false);
  const [allowMountChanges, setAllowed] = useState(false);
  async function update(request: MessageInitShape<typeof UpdateServiceRequestSchema>): Promise<void> {
    try {
      const { warnings } = await call(Control.method.updateService, {
        ...create(UpdateServiceRequestSchema, request),
        allowMountChanges,
      });
      if (warnings.length > 0) toast(warnings.join("\n"), "warning");
    } catch (thrown) {
      if (asApiError(thrown).detail?.remedy?.field === "allow_mount_changes") setAsked(true);
      throw thrown;
    }
  }
  return { update, consent: isAsked && <MountConsent value={allowMountChanges} onChange={setAllowed} /> };
}
