import type { Route } from "@/app/routes";

export const routes: Route[] = [{ pattern: "/alerts", load: async () => (await import("./AlertsPage")).AlertsPage }];
