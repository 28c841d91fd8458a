import { clone } from "@bufbuild/protobuf";
import { Control } from "@proto/control_pb";
import type { Service } from "@proto/objects_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { ServiceSpecSchema } from "@proto/specs_pb";
import { Mount_Type } from "@proto/types_pb";
import { Disc3, Trash2 } from "lucide-preact";
import { useState } from "preact/hooks";
import { call } from "@/api/calls";
import { may } from "@/api/overview";
import { navigate, path } from "@/app/router";
import { ActionDialog, counted, DialogButton, Facts, TextField, toast } from "@/ui";
import { JobButtons } from "../jobs/JobButtons";
import { RunButtons } from "./RunButtons";
import { ScaleButton } from "./ScaleButton";
import { useDataWarnings } from "./useDataWarnings";
import { useServiceUpdate } from "./useServiceUpdate";

interface Subject {
  row: ServiceRow;
  service: Service;
}

export function ServiceActions({ row, service }: Subject) {
  if (service.pendingDelete) return null;
  const isScaledToZero =
    service.spec?.mode.case === "replicated" &&
    !service.spec.mode.value.replicas &&
    !service.spec.mode.value.stoppedReplicas;
  return (
    <>
      {may(Control.method.updateService, row.name) && (
        <>
          <ScaleButton row={row} />
          {row.job && <JobButtons row={row} schedule={service.spec?.schedule} />}
          <DialogButton label="Change image" icon={Disc3}>
            {(close) => <ImageDialog row={row} service={service} onClose={close} />}
          </DialogButton>
          {!row.job && !isScaledToZero && <RunButtons rows={[row]} />}
        </>
      )}
      {may(Control.method.removeService, row.name) && (
        <DialogButton label="Remove" icon={Trash2} kind="danger">
          {(close) => <RemoveDialog row={row} service={service} onClose={close} />}
        </DialogButton>
      )}
    </>
  );
}

function ImageDialog({ row, service, onClose }: Subject & { onClose: () => void }) {
  const present = service.spec?.task?.container?.image ?? "";
  const [image, setImage] = useState(present);
  const [canary, setCanary] = useState("");
  const { update, consent } = useServiceUpdate();
  const wanted = Number(row.progress?.wanted);
  function submit() {
    const spec = service.spec && clone(ServiceSpecSchema, service.spec);
    if (spec?.task?.container) spec.task.container.image = image.trim();
    return update({
      id: service.id,
      version: service.meta?.version,
      spec,
      refreshImage: image.trim() === present,
      canary: canary ? { size: { case: "tasks", value: BigInt(Number(canary)) } } : undefined,
    });
  }
  return (
    <ActionDialog title={`Change the image of ${row.name}`} action="Update" onClose={onClose} onSubmit={submit}>
      <TextField
        label="Image"
        required
        value={image}
        onChange={setImage}
        hint="Keep the name to get the image that it stands for now."
      />
      {!row.job && wanted > 1 && (
        <TextField
          label="Canary tasks"
          type="number"
          min={1}
          max={wanted - 1}
          value={canary}
          onChange={setCanary}
          hint={`Optional: only this many of the ${wanted} tasks are replaced until you promote the update.`}
        />
      )}
      {row.stack && <p class="muted">The next deploy of the stack {row.stack} returns to the image in its file.</p>}
      {consent}
    </ActionDialog>
  );
}

function RemoveDialog({ row, service, onClose }: Subject & { onClose: () => void }) {
  const mounts = service.spec?.task?.container?.mounts ?? [];
  const volumes = mounts.filter((mount) => mount.type === Mount_Type.VOLUME && mount.source);
  const warnings = useDataWarnings(service.id, { case: "remove", value: true });
  async function remove() {
    await call(Control.method.removeService, { id: service.id });
    toast(`The service ${row.name} is being removed.`);
    navigate(row.stack ? path("stacks", row.stack) : "/services");
  }
  return (
    <ActionDialog title={`Remove ${row.name}`} action="Remove service" danger onClose={onClose} onSubmit={remove}>
      <p>
        This stops {counted(row.progress?.running ?? 0, "running task")}, and removes the service with its history and
        logs.
      </p>
      <Facts
        facts={{
          "Ports that close": row.ports
            .map((port) => port.publishedPort)
            .filter(Boolean)
            .join(", "),
          "Volumes that stay": volumes.map((mount) => mount.source).join(", "),
        }}
      />
      {warnings.notices}
      {row.stack && <p class="muted">A deploy of the stack {row.stack} creates it again while it is in the file.</p>}
    </ActionDialog>
  );
}
