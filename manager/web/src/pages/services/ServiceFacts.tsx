import type { Service } from "@proto/objects_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { Mount_Type, type Resources } from "@proto/types_pb";
import { Ago, Card, counted, enumName, Facts, formatBytes, Labels } from "@/ui";
import { Ports } from "./Ports";

export function ServiceFacts({ row, service }: { row: ServiceRow; service: Service }) {
  const task = service.spec?.task;
  const container = task?.container;
  if (!container) return null;
  const command = [...container.command, ...container.args].map((word) =>
    /\s/.test(word) ? JSON.stringify(word) : word,
  );
  const mounts = container.mounts.map(
    (mount) =>
      `${mount.source || mount.projectFolder || enumName(Mount_Type, mount.type)}:${mount.target}${mount.readOnly ? ":ro" : ""}`,
  );
  return (
    <Card title="Settings">
      <Facts
        facts={{
          Image: <code>{container.image}</code>,
          Command: command.length > 0 && <code>{command.join(" ")}</code>,
          Ports: row.ports.length > 0 && <Ports services={[row]} limit={50} />,
          Mounts: lines(mounts),
          Secrets: lines(container.secrets.map((secret) => secret.secretName)),
          Configs: lines(container.configs.map((config) => `${config.configName}:${config.target?.name}`)),
          // Folded, because variables often hold passwords and screens are shared.
          Environment: container.env.length > 0 && (
            <details>
              <summary>{counted(container.env.length, "variable")}</summary>
              {lines(container.env)}
            </details>
          ),
          Constraints: lines(task.placement?.constraints),
          Limits: amounts(task.resources?.limits),
          Reservations: amounts(task.resources?.reservations),
          "Depends on": lines(service.spec?.dependsOn.map((dependency) => dependency.service)),
          Labels: <Labels labels={service.spec?.annotations?.labels} />,
          "Container labels": <Labels labels={container.labels} />,
          Created: <Ago at={service.meta?.createdAt} />,
        }}
      />
    </Card>
  );
}

function lines(texts: string[] = []) {
  return (
    texts.length > 0 &&
    texts.map((text) => (
      <div key={text} class="mono">
        {text}
      </div>
    ))
  );
}

function amounts(resources?: Resources): string {
  const cores = resources?.nanoCpus && counted(Number(resources.nanoCpus) / 1e9, "core");
  return [cores, resources?.memoryBytes && formatBytes(resources.memoryBytes)].filter(Boolean).join(", ");
}
