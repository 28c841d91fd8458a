# Comes and goes next to the shop, under a new name each time.
services:
  web:
    image: nginx:1.27
    ports: ["80"]
    volumes: ["data:/data"]
    secrets: [key]
    configs: [page]
    x-routes:
      - {host: "${NAME}.localhost", port: 80}
      - {host: "${NAME}.example.com", port: 80}
  failing:
    image: nginx:1.27
    deploy:
      mode: replicated-job
      restart_policy: {condition: none}
volumes:
  data:
configs:
  page: {content: "${NAME}"}
secrets:
  key: {environment: NAME}
