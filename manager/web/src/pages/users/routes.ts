import type { Route } from "@/app/routes";

export const routes: Route[] = [
  { pattern: "/users/:tab?", load: async () => (await import("./UsersPage")).UsersPage },
  { pattern: "/users/user/:name", load: async () => (await import("./UserPage")).UserPage },
];
