import type { Network } from "@proto/objects_pb";
import { Badge } from "@/ui";

/** Return a network's driver, and a word for each way in which it is special. */
export function propertiesOf({ spec, pendingDelete }: Network): string[] {
  const special = {
    ingress: spec?.ingress,
    internal: spec?.internal,
    attachable: spec?.attachable,
    "being removed": pendingDelete,
  };
  return [spec?.driver || "overlay", ...Object.entries(special).flatMap(([word, applies]) => (applies ? [word] : []))];
}

export function subnetsOf({ subnet, ipv6Subnet }: Network): string {
  return [subnet, ipv6Subnet].filter(Boolean).join(", ") || "–";
}

export function Properties({ network }: { network: Network }) {
  return (
    <span class="row">
      {propertiesOf(network).map((word) => (
        <Badge key={word}>{word}</Badge>
      ))}
    </span>
  );
}
