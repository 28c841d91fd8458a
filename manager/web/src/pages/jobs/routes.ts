import type { Route } from "@/app/routes";

export const routes: Route[] = [{ pattern: "/jobs", load: async () => (await import("./JobsPage")).JobsPage }];
