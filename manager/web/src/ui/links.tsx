/** Links to nodes and services, and the colours that tell services apart. */
import { nodes, services } from "@/api/overview";
import { path } from "@/app/router";
import { byName } from "./format";

/** Hues in OKLCH. Red is missing, because it means a failure. */
const HUES = [258, 160, 305, 75, 205, 340, 125, 280, 182, 100, 232, 322];
const hues = new Map<string, number | undefined>();

/** Return the style that gives the classes `swatch` and `service-text` the colour of the service with this name. */
export function serviceColour(name: string): Record<string, string> {
  if (!hues.has(name)) {
    // Hues are dealt in turn: a hash would often give two of three services the same one.
    for (const service of [...byName(services.peek().values()), { name }]) {
      if (!hues.has(service.name)) hues.set(service.name, HUES[hues.size % HUES.length]);
    }
  }
  return { "--hue": String(hues.get(name)) };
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
