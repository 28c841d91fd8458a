/** What the user chooses about a restore. It is kept in the address. */
import type { BackupRecord, BackupSeries } from "@proto/backup_state_pb";
import { nodes } from "@/api/overview";
import { queryParameter } from "@/app/router";
import { byName, Card, Checkbox, Select, TextField } from "@/ui";

type Option = [string, string];

/** Return the fields of the RestoreBackupsRequest. The user confirms each volume and backup of the plan. */
export function chosenRequest() {
  const volume = text("volume").value;
  const asName = text("as").value.trim();
  const into = text("into").value.trim();
  const alone = Boolean(volume) && flag("alone").value;
  return {
    volume,
    fromNode: text("from").value,
    snapshotId: text("snapshot").value,
    node: text("node").value,
    asName,
    into,
    alone,
    together: Boolean(volume) && !alone && !asName && !into,
    lastGood: true,
    force: flag("force").value,
    live: flag("live").value,
  };
}

export function RestoreChoices({ copies }: { copies: BackupSeries[] }) {
  const { volume, fromNode } = chosenRequest();
  const own = copies.filter(({ spec }) => ["", spec?.nodeId, spec?.nodeName].includes(fromNode));
  const backups = own.flatMap(({ records }) => records.map(optionOf).reverse());
  const places = byName(nodes.value.values()).map(
    ({ name, judgement }): Option => [name, `${name} (${judgement?.state})`],
  );
  return (
    <Card title="Change the plan">
      <div class="column">
        {volume && <Select label="Backup" options={[["", "The latest good one"], ...backups]} {...text("snapshot")} />}
        <Select label="To node" options={[["", "One that suits the services"], ...places]} {...text("node")} />
        {volume && (
          <TextField label="As a new volume" hint="Optional: with a name, the present data stay." {...text("as")} />
        )}
        {volume && (
          <TextField
            label="Into another volume"
            hint="Optional: a volume of another stack, such as staging. Its old files are set aside."
            {...text("into")}
          />
        )}
        {volume && (
          <Checkbox
            label="Leave the other data of the same moment as they are"
            hint="They may then not match."
            {...flag("alone")}
          />
        )}
        <Checkbox
          label="Overwrite files there that the cluster does not know"
          hint="Such as an old copy of the volume. This is the command line's --force."
          {...flag("force")}
        />
        <Checkbox
          label="Load dumps into the running tasks"
          hint="For a load that needs their networks."
          {...flag("live")}
        />
      </div>
    </Card>
  );
}

function optionOf({ snapshotId, takenS, nodeName, doubts }: BackupRecord): Option {
  const taken = new Date(1000 * Number(takenS)).toLocaleString();
  return [snapshotId, `${taken} on ${nodeName}${doubts.length > 0 ? " (doubtful)" : ""}`];
}

function text(name: string) {
  const [value, onChange] = queryParameter(name);
  return { value, onChange };
}

function flag(name: string) {
  const [value, set] = queryParameter(name);
  return { value: value === "yes", onChange: (isOn: boolean) => set(isOn ? "yes" : "") };
}
