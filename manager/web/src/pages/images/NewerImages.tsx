/** What registries say about the tags that services run. */
import { type CheckedImage, Images } from "@proto/images_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { Search } from "lucide-preact";
import { stream } from "@/api/calls";
import { may, services } from "@/api/overview";
import { Button, byName, counted, Notice, ServiceLink, toastDone } from "@/ui";

/** Shows a notice for each of these services that has a newer image in its registry. */
export function NewerImages({ rows }: { rows: ServiceRow[] }) {
  const notices = rows.flatMap(({ newerImage }) => newerImage ?? []);
  return (
    <>
      {notices.map(({ id, title, reason, remedy }) => (
        <Notice key={id} title={title}>
          {reason} To do that, {remedy?.cli}.
        </Notice>
      ))}
    </>
  );
}

/** One notice that names all services with a newer image. Their pages have the advice. */
export function NewerImagesSummary() {
  const rows = byName([...services.value.values()].filter(({ newerImage }) => newerImage));
  if (rows.length === 0) return null;
  return (
    <Notice title={`The registry has a newer image for ${counted(rows.length, "service")}`}>
      <span class="row">
        {rows.map(({ name }) => (
          <ServiceLink key={name} name={name} />
        ))}
      </span>
    </Notice>
  );
}

export function CheckButton() {
  if (!may(Images.method.checkImages)) return null;
  return (
    <Button icon={Search} onClick={checkNow}>
      Check for newer
    </Button>
  );
}

async function checkNow(): Promise<void> {
  const answers: CheckedImage[] = [];
  for await (const answer of stream(Images.method.checkImages, {})) answers.push(answer);
  const newer = answers.filter(({ check }) => check?.isNewer).length;
  const unknown = answers.filter(({ check }) => check?.problem);
  const warnings = new Set(unknown.map(({ image, check }) => `No answer about ${image}: ${check?.problem}`));
  toastDone(`Checked ${counted(answers.length, "service")}, and found a newer image for ${newer}.`, [...warnings]);
}
