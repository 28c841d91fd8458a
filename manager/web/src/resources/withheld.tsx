/** What the manager sends in place of a value to someone who may not update its object. */
import { Empty } from "@/ui";

const WITHHELD = "(withheld)";

export function isWithheld(value: string | Uint8Array = ""): boolean {
  if (value.length !== WITHHELD.length) return false;
  return (typeof value === "string" ? value : new TextDecoder().decode(value)) === WITHHELD;
}

export function Withheld({ noun }: { noun: string }) {
  return <Empty title="Withheld">Only those who may update the {noun} see this.</Empty>;
}
