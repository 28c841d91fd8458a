# What is deployed, with all profiles, before each command.
x-service: &service {image: "busybox:local", command: [sleep, "3000"], network_mode: none, stop_signal: SIGKILL}
services:
  db: {<<: *service, volumes: ["data:/data", "shared:/shared", "dropped:/dropped", "unmounted:/unmounted", "adopted:/adopted", /anonymous]}
  web: {<<: *service, depends_on: [db], volumes: ["named:/named", "outside:/outside", "./folder:/folder"]}
  stats: {<<: *service, depends_on: {db: {condition: service_started, required: false}}}
  cache: {<<: *service, volumes: ["cached:/cached"]}
  tool: {<<: *service, profiles: [tools], depends_on: [db], volumes: ["tooling:/tooling", "shared:/shared"]}
  orphan: {<<: *service, depends_on: [db], volumes: ["orphaned:/orphaned", /forgotten]}
volumes:
  {data: {}, shared: {}, dropped: {}, unmounted: {}, adopted: {}, cached: {}, tooling: {}, orphaned: {},
   named: {name: named}, outside: {external: true}}
