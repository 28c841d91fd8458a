services:
  web:
    image: busybox:1.37
    command: httpd -f -h /www -c /run/secrets/login
    init: true
    ports: ["8082:80"]
    secrets: [{source: login, mode: 0400}]
    configs: [{source: page, target: /www/index.html}]

secrets:
  login: {environment: LOGIN}  # PATH:USER:PASSWORD; nodes keep it in memory only

configs:
  page: {file: index.html}
