services:
  site:
    image: busybox:1.37
    command: httpd -f -h /www
    init: true
    ports: ["8083:80"]
    volumes_from: ["install:ro"]  # so it runs on the node that has these files
    depends_on: {install: {condition: service_completed_successfully}}
  install:  # ends with 0, and is not started again
    image: redis:7
    user: root
    environment:
      TITLE: ${TITLE:-A blog}
    command:
      - sh
      - -ec
      - |
        redis-cli -h db setnx title "$$TITLE"
        title=$$(redis-cli -h db get title)
        date >> /www/installed
        echo "$$title, installed $$(wc -l < /www/installed) times" > /www/index.html
    volumes: ["files:/www"]
    depends_on: {db: {condition: service_healthy}}
  db:
    image: redis:7
    user: root
    command: redis-server --protected-mode no --appendonly yes --dir /data
    volumes: ["db:/data"]
    healthcheck: {test: redis-cli -h db ping, interval: 1s, start_period: 1m}

volumes:
  db:
  files:
