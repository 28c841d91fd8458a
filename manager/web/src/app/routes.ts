/** Which page an address shows. Each folder in pages/ lists its own routes in a `routes.ts`. */
import type { ComponentType } from "preact";

/** The parts of a path that its pattern names; empty where it has none. */
export interface PageProps {
  name: string;
  tab: string;
}

export interface Route {
  /** Such as "/services/:name/:tab?". */
  pattern: string;
  load: () => Promise<ComponentType<PageProps>>;
}

const ROUTES = Object.values(
  import.meta.glob<Route[]>("../pages/*/routes.ts", { eager: true, import: "routes" }),
).flat();

/** Return the first route that matches this path. */
export function findRoute(pathname: string): { route: Route; props: PageProps } | undefined {
  const segments = pathname.split("/").filter(Boolean).map(decoded);
  for (const route of ROUTES) {
    const parts = route.pattern.split("/").filter(Boolean);
    if (segments.length > parts.length || !parts.every((part, index) => fits(part, segments[index]))) continue;
    const segmentAt = (part: string) => segments[parts.indexOf(part)] ?? "";
    return { route, props: { name: segmentAt(":name"), tab: segmentAt(":tab?") } };
  }
  return undefined;
}

function fits(part: string, segment: string | undefined): boolean {
  return segment === undefined ? part.endsWith("?") : part.startsWith(":") || part === segment;
}

function decoded(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}
