/** Links to nodes and services, and the colours that tell services apart. */
import { nodes, services } from "@/api/overview";
import { path } from "@/app/router";
import { byName } from "./format";

/** Hues in OKLCH. Red is missing, because it means a failure. */
const HUES = [258, 160, 305, 75, 205, 345, 120];
const hues = new Map<string, number | undefined>();

/** Return the style that gives the classes `swatch` and `service-text` the colour of the service with this name. */
export function serviceColour(name: string): Record<string, string> {
  if (!hues.has(name)) {
    for (const service of [...byName(services.peek().values()), { name }]) {
      if (!hues.has(service.name)) hues.set(service.name, chooseHue(service.name));
    }
  }
  return { "--hue": String(hues.get(name)) };
}

/** The name chooses the hue, so that it survives a reload. While hues are free, no two services share one. */
function chooseHue(name: string): number | undefined {
  const first = [...name].reduce((hash, letter) => (31 * hash + letter.charCodeAt(0)) % HUES.length, 0);
  const preferred = [...HUES.slice(first), ...HUES.slice(0, first)];
  const taken = hues.size < HUES.length ? [...hues.values()] : [];
  return preferred.find((hue) => !taken.includes(hue));
}

export function ServiceLink({ name }: { name: string }) {
  return (
    <a class="swatch" style={serviceColour(name)} href={path("services", name)}>
      {name}
    </a>
  );
}

export function NodeLink({ id }: { id: string }) {
  const node = nodes.value.get(id);
  return node ? (
    <a href={path("nodes", node.name)}>{node.name}</a>
  ) : (
    <span class="muted">{id.slice(0, 12) || "–"}</span>
  );
}
