import type { Route } from "@/app/routes";

export const routes: Route[] = [
  { pattern: "/images", load: async () => (await import("./ImagesPage")).ImagesPage },
  { pattern: "/images/:name", load: async () => (await import("./ImagePage")).ImagePage },
];
