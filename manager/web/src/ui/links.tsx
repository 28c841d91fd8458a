/** Links to nodes and services, and the colours that tell services apart. */
import { nodes, services } from "@/api/overview";
import { path } from "@/app/router";
import { byName } from "./format";

/** Hues in OKLCH. Red is missing, because it means a failure. */
const HUES = [258, 150, 305, 60, 205, 345, 100];
/** Once all hues are taken, they come again in another shade. */
const SECOND_SHADE = { "--service-solid": "var(--service-solid-2)", "--service-fill": "var(--service-fill-2)" };
const colours = new Map<string, Record<string, string>>();
const uses = new Map<number, number>();

/** Return the style that gives the classes `swatch` and `service-text` the colour of the service with this name. */
export function serviceColour(name: string): Record<string, string> {
  if (!colours.has(name)) {
    for (const service of [...byName(services.peek().values()), { name }]) {
      if (!colours.has(service.name)) colours.set(service.name, takeColour(service.name));
    }
  }
  return colours.get(name) ?? {};
}

/** Take one of the least used hues. The name chooses among them, so that the colour survives a reload. */
function takeColour(name: string): Record<string, string> {
  const first = [...name].reduce((hash, letter) => (31 * hash + letter.charCodeAt(0)) % HUES.length, 0);
  const usesOf = (hue: number) => uses.get(hue) ?? 0;
  const preferred = [...HUES.slice(first), ...HUES.slice(0, first)];
  const hue = preferred.reduce((best, other) => (usesOf(other) < usesOf(best) ? other : best));
  const shade = usesOf(hue) % 2 === 1 ? SECOND_SHADE : {};
  uses.set(hue, usesOf(hue) + 1);
  return { "--hue": String(hue), ...shade };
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
