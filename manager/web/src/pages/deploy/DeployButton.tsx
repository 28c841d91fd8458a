/** The ways to the deploy page, for those who may use it. */
import { Pencil, Rocket } from "lucide-preact";
import { may } from "@/api/overview";
import { Button } from "@/ui";

export function DeployButton() {
  if (!may({ name: "DeployStack" })) return null;
  return (
    <Button kind="primary" icon={Rocket} href="/deploy">
      Deploy a stack
    </Button>
  );
}

export function EditButton({ stack, small }: { stack: string; small?: boolean }) {
  if (!may({ name: "DeployStack" }, stack)) return null;
  return (
    <Button icon={small ? undefined : Pencil} small={small} href={`/deploy?${new URLSearchParams({ stack })}`}>
      Edit
    </Button>
  );
}
