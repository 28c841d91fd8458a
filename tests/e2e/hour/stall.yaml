# Comes and goes next to the shop, under a new name in each round.
services:
  front:
    image: shop:local
    init: true
    command: sh -c 'echo open; exec busybox httpd -f -p 8000 -h /site'
    expose: [8000]
    ports: ["${PORT}:8000"]
    networks: [default, back]
    volumes: ["data:/data"]
    secrets: [tls]
    configs: [{source: page, target: /site/index.html}]
    x-routes:
      - ${NAME}.localhost
      - host: own.${NAME}.localhost
        certificate_secret: tls
networks:
  back:
volumes:
  data:
configs:
  page: {content: "${NAME}"}
secrets:
  tls: {file: tls.pem}
