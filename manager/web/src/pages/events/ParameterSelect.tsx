import { queryParameter } from "@/app/router";
import { compareNames, Select } from "@/ui";

/** A filter that is kept in the address, under its label in lower case. */
export function ParameterSelect({ label, choices }: { label: string; choices: string[] }) {
  const noun = label.toLowerCase();
  const [chosen, choose] = queryParameter(noun);
  // A link may name something that has been removed since.
  const names = [...new Set([...choices, chosen])].filter(Boolean).sort(compareNames);
  const options = names.map((name) => [name, name] as const);
  return <Select label={label} value={chosen} onChange={choose} options={[["", `All ${noun}s`], ...options]} />;
}
