# The file at the time of the command: a service and some volumes have left it, and one volume has become external.
name: shop
x-service: &service {image: "busybox:local", command: [sleep, "3000"], network_mode: none, stop_signal: SIGKILL}
services:
  db: {<<: *service, volumes: ["data:/data", "shared:/shared", "adopted:/adopted", /anonymous]}
  web: {<<: *service, depends_on: [db], volumes: ["named:/named", "outside:/outside", "./folder:/folder"]}
  stats: {<<: *service, depends_on: {db: {condition: service_started, required: false}}}
  cache: {<<: *service, volumes: ["cached:/cached"]}
  tool: {<<: *service, profiles: [tools], depends_on: [db], volumes: ["tooling:/tooling", "shared:/shared"]}
volumes:
  {data: {}, shared: {}, unmounted: {}, adopted: {external: true, name: shop_adopted}, cached: {}, tooling: {},
   named: {name: named}, outside: {external: true}}
