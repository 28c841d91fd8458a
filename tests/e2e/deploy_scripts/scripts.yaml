# Deploy scripts in the shapes of public ones. Each runs under `set -e`, for the releases 1, 2 and 3.
#
#   fault         what is wrong with release 3: its `migration` fails with 3, or its server crashes at the `start`
#   exit_code     of the script for release 3, under docker compose
#   differences   where the cluster must differ for release 3; test_deploy_scripts.py has their meanings
#   in_ci         false leaves it to `scripts/soak slow`
#
# Each release changes the folder `app` (app.sh), $RELEASE, and the files token.txt, site.conf and release.env. The
# folder `base` never changes. With `from_registry`, they are published as $IMAGES/app and $IMAGES/base.
# What a script appends to the file `seen` is compared too.

parts:
  - &watched {labels: {script: "${SCRIPT}"}, stop_signal: SIGKILL}
  - &health {test: [CMD, test, -e, /tmp/ready], interval: 1s, timeout: 5m, retries: 300}
  - &web {<<: *watched, build: app, command: app serve web}
  - &migrated_web {<<: *web, command: app serve web schema}
  - &healthy_web {<<: *web, healthcheck: *health}
  - &cache {<<: *watched, build: base, command: app serve cache}
  - &db {<<: *watched, build: base, command: app relay, healthcheck: *health}
  - &needs_db {depends_on: {db: {condition: service_healthy}}, environment: {DATABASE: db}}
  - &migrate {<<: *web, command: app migrate, restart: "no"}

scripts:
  build-run-up:
    in_ci: true
    fault: migration
    exit_code: 3
    files:
      compose.yaml:
        services:
          db: *db
          web: {<<: [*needs_db, *migrated_web], environment: {DATABASE: db, SETTING: "setting-${RELEASE}"}}
    lines: |
      docker compose build web
      docker compose run --rm web app migrate
      docker compose up -d

  up-exec:
    fault: migration
    exit_code: 3
    files:
      compose.yaml: {services: {web: {<<: *web, deploy: {replicas: 2}}}}
    lines: |
      docker compose up -d --build
      docker compose exec -T web app migrate
      docker compose exec -T --index 2 web app collect

  migrate-service:
    in_ci: true
    fault: migration
    exit_code: 1
    differences: [the earlier release serves]
    files:
      compose.yaml:
        services:
          migrate: *migrate
          web: {<<: *migrated_web, depends_on: {migrate: {condition: service_completed_successfully}}}
    lines: |
      docker compose up -d --build --remove-orphans

  pull-up:
    fault: start
    exit_code: 0
    differences: [the earlier release serves, up -d fails]
    from_registry: true
    files:
      compose.yaml: &pulled
        services:
          cache: {<<: *watched, image: "${IMAGES}/base", command: app serve cache}
          web: {<<: *watched, image: "${IMAGES}/app", command: app serve web}
    lines: |
      docker compose pull --quiet
      docker compose run --rm --no-deps web app migrate
      docker compose up -d --no-build

  pull-always:
    in_ci: true
    fault: migration
    exit_code: 3
    from_registry: true
    files: {compose.yaml: *pulled}
    lines: |
      docker compose up -d --pull always --quiet-pull
      docker compose exec -T web app migrate

  # It has a PostgreSQL of its own too, whose volume must outlast `down`.
  down-up:
    fault: migration
    exit_code: 3
    files:
      compose.yaml:
        services:
          postgres:
            image: postgres:local
            pull_policy: never
            volumes: ["data:/data"]
            healthcheck: {<<: *health, test: [CMD, /usr/lib/postgresql/15/bin/pg_isready, -h, 127.0.0.1]}
          web: {<<: *web, depends_on: {postgres: {condition: service_healthy}}}
        volumes: {data: {}}
    lines: |
      docker compose down --remove-orphans
      docker compose up -d --build
      echo "insert into rows values ($RELEASE); table rows" |
        docker compose exec -T postgres /usr/lib/postgresql/15/bin/psql -h 127.0.0.1 -At >> seen
      docker compose exec -T web app migrate

  stop-rm-up:
    fault: start
    exit_code: 0
    files:
      compose.yaml: {services: {cache: *cache, web: *web}}
    lines: |
      docker compose stop
      docker compose rm -f
      docker compose ps -a -q >> seen
      docker compose build web
      docker compose up -d

  await-database:
    fault: migration
    exit_code: 3
    files:
      compose.yaml:
        services:
          db: *db
          web: {<<: *migrated_web, environment: {DATABASE: db}}
    lines: |
      docker compose up -d db
      until docker compose ps db | grep '(healthy)'; do sleep 1; done
      docker compose run --rm --build web app migrate
      docker compose up -d web

  up-wait:
    fault: start
    exit_code: 1
    differences: [the earlier release serves]
    files:
      compose.yaml: {services: {web: *healthy_web}}
    lines: |
      docker compose up --build --wait --wait-timeout 300
      docker compose exec -T web app migrate

  seed-restart:
    fault: migration
    exit_code: 3
    files:
      compose.yaml:
        services:
          seed: {<<: *migrate, command: app seed, profiles: [tools]}
          web: *healthy_web
    lines: |
      [ "$RELEASE" != 1 ] || docker compose --profile tools up seed
      docker compose up -d --build
      docker compose exec -T web app migrate
      docker compose restart

  two-files:
    fault: migration
    exit_code: 3
    files:
      compose.yaml: {services: {web: {<<: *migrated_web, environment: {SETTING: development}}}}
      production.yaml: {services: {web: {environment: {SETTING: "production-${RELEASE}"}}}}
      monitor.yaml: {services: {monitor: {<<: *cache, command: app serve monitor}}}
    lines: |
      docker compose -f monitor.yaml stop
      docker compose -f compose.yaml -f production.yaml build
      docker compose -f compose.yaml -f production.yaml run --rm web app migrate
      docker compose -f compose.yaml -f production.yaml up -d
      docker compose -f monitor.yaml up -d

  exit-code-from:
    fault: migration
    exit_code: 3
    files:
      compose.yaml: {services: {migrate: *migrate, web: *migrated_web}}
    lines: |
      docker compose build
      docker compose up --no-color --exit-code-from migrate migrate
      docker compose up -d web

  other-folder:
    fault: migration
    exit_code: 3
    files:
      deploy/compose.yaml: {services: {web: {<<: *migrated_web, environment: {SETTING: "${FROM_FILE:?}"}}}}
    lines: |
      compose="docker compose --project-directory . -f deploy/compose.yaml --env-file release.env --progress plain"
      $compose config --quiet
      $compose build
      $compose run --rm -T web app migrate
      $compose up -d

  new-secret:
    fault: migration
    exit_code: 3
    files:
      compose.yaml:
        services:
          web: {<<: *migrated_web, secrets: [token], configs: [{source: site, target: /site.conf}]}
        secrets: {token: {file: token.txt}}
        configs: {site: {file: site.conf}}
    lines: |
      docker compose run --rm --build web app migrate
      docker compose up -d

  read-ps:
    fault: migration
    exit_code: 3
    files:
      compose.yaml: {services: {db: *db, web: {<<: [*needs_db, *healthy_web]}}}
    lines: |
      [ -n "$(docker compose ps -q web)" ] || echo 'the first deploy' >> seen
      docker compose build web
      docker compose up -d --wait
      docker compose ps --format json | jq -c '[.Service, .Project, .State, .Health, .ExitCode]' >> seen
      docker compose ps --format '{{.Service}} is {{.State}} and {{.Health}}' >> seen
      docker compose ps --services --filter status=running | sort >> seen
      docker compose ps -q web | wc -c >> seen
      docker compose exec -T web app migrate

  copy-files:
    fault: migration
    exit_code: 3
    files:
      compose.yaml: {services: {web: {<<: *web, deploy: {replicas: 2}}}}
    lines: |
      docker compose up -d --build
      docker compose cp site.conf web:/tmp/copied
      for index in 1 2; do docker compose exec -T --index $index web cat /tmp/copied >> seen; done
      docker compose cp web:/app/release fetched
      grep RELEASE fetched >> seen
      docker compose exec -T web app migrate

  # For release 3, compose finds no container to enter. The cluster has one of release 2, and must refuse it.
  crash-exec:
    in_ci: true
    fault: start
    exit_code: 1
    differences: [the earlier release serves, up -d fails]
    files:
      compose.yaml: {services: {web: *healthy_web}}
    lines: |
      docker compose up -d --build
      while docker compose ps web | grep starting; do sleep 1; done
      docker compose exec -T web app migrate

  up-run:
    fault: start
    exit_code: 0
    differences: [the earlier release serves, up -d fails, nothing is migrated]
    files:
      compose.yaml: {services: {web: {<<: *web, restart: "no"}}}
    lines: |
      docker compose up -d --build
      docker compose run --rm web app migrate
      docker compose logs --no-color --tail 20 web

  one-service:
    fault: migration
    exit_code: 3
    files:
      compose.yaml:
        services:
          cache: {<<: *cache, environment: {SETTING: "setting-${RELEASE}"}}
          web: {<<: *migrated_web, depends_on: [cache]}
    lines: |
      [ "$RELEASE" != 1 ] || docker compose up -d cache
      docker compose build web
      docker compose run --rm --no-deps web app migrate
      docker compose up -d --no-deps --force-recreate --scale web="$RELEASE" web

  maintenance:
    fault: migration
    exit_code: 3
    files:
      compose.yaml:
        services:
          tool: {<<: *web, profiles: [tools], volumes: ["data:/data"]}
          web: *migrated_web
          worker: {<<: *cache, command: app serve worker, volumes: ["data:/data"]}
        volumes: {data: {}}
    lines: |
      docker compose stop -t 1 worker
      docker compose --profile tools build tool web
      echo "dump $RELEASE" | docker compose run --rm -T --entrypoint sh tool -c 'cat >> /data/dumps'
      docker compose run --rm -e SETTING=by-hand tool app migrate
      docker compose up -d
      docker compose exec -T worker cat /data/dumps >> seen
