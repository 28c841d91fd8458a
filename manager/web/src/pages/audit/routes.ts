import type { Route } from "@/app/routes";

export const routes: Route[] = [{ pattern: "/audit", load: async () => (await import("./AuditPage")).AuditPage }];
