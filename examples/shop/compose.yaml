name: shop

x-app: &app
  image: shop-app
  build: app
  environment: {PGHOST: db, PGUSER: postgres}
  secrets: [db_password]

services:
  web:
    <<: *app
    secrets: [db_password, signing_key]
    expose: [8000]
    x-routes:
      - shop.${DOMAIN:-localhost}
      - host: shop.${DOMAIN:-localhost}
        path: /admin
        basic_auth: {secret: staff}
    depends_on:
      migrate: {condition: service_completed_successfully}  # no release starts without its migration
    healthcheck: {test: "busybox wget -qO /dev/null http://127.0.0.1:8000/", interval: 3s, start_period: 1m}
    deploy:
      replicas: 2
      update_config: {order: start-first}
      rollback_config: {order: start-first}

  migrate:  # runs once for each release
    <<: *app
    command: python3 shop.py migrate
    restart: "no"
    depends_on:
      db: {condition: service_healthy}

  report:
    <<: *app
    command: python3 shop.py report
    depends_on:
      migrate: {condition: service_completed_successfully}
    deploy:
      mode: replicated-job
      x-schedule: "@daily"

  db:
    image: postgres:15
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db_password, PGUSER: postgres}
    secrets: [db_password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 3s, start_period: 2m}

  # A folder is on one node. It has a service of its own, so that the replicas of web can run on any.
  receipts:
    image: nginx:1.27
    command: sh -c 'chown nobody /receipts && exec nginx -g "daemon off;"'
    configs: [{source: receipts, target: /etc/nginx/nginx.conf}]
    volumes:
      - type: bind
        source: ${RECEIPTS:-/srv/shop/receipts}
        target: /receipts
        bind: {create_host_path: true}
        x-backup: {schedule: "@hourly", keep: {last: 24, daily: 7}}

volumes:
  data:
    x-backup:
      database: postgres
      schedule: "@hourly"
      keep: {last: 24, daily: 7}

configs:
  receipts: {file: receipts.conf}

secrets:
  db_password: {environment: DB_PASSWORD}  # PostgreSQL reads it only when it creates the database
  signing_key: {environment: SIGNING_KEY}
  staff: {environment: STAFF}  # USER:HASH; only the proxy gets it
