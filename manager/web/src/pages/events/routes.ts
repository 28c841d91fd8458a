import type { Route } from "@/app/routes";

export const routes: Route[] = [{ pattern: "/events", load: async () => (await import("./EventsPage")).EventsPage }];
