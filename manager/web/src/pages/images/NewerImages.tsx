/** What registries say about the tags that services run. */
import { type CheckedImage, Images } from "@proto/images_pb";
import type { ServiceRow } from "@proto/overview_pb";
import { Search } from "lucide-preact";
import { stream } from "@/api/calls";
import { may } from "@/api/overview";
import { Button, counted, Notice, toastDone } from "@/ui";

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
