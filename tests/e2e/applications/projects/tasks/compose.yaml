version: "3.8"

x-app: &app
  image: ${REGISTRY}/python:3
  restart: unless-stopped
  working_dir: /app
  volumes:
    - .:/app
  environment:
    BROKER_URL: amqp://tasks:secret@rabbitmq
  depends_on:
    - rabbitmq

services:
  rabbitmq:
    image: ${REGISTRY}/rabbitmq:4
    container_name: rabbitmq
    restart: unless-stopped
    environment:
      RABBITMQ_DEFAULT_USER: tasks
      RABBITMQ_DEFAULT_PASS: secret
    volumes:
      - rabbitmq_data:/var/lib/rabbitmq
  web:
    <<: *app
    container_name: web
    command: python3 -m jobs web
    ports:
      - "8001:8000"
  worker:
    <<: *app
    container_name: worker
    command: python3 -m jobs worker

volumes:
  rabbitmq_data:
