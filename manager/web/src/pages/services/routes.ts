import type { Route } from "@/app/routes";

export const routes: Route[] = [
  { pattern: "/services", load: async () => (await import("./ServicesPage")).ServicesPage },
  { pattern: "/services/:name/:tab?", load: async () => (await import("./ServicePage")).ServicePage },
];
