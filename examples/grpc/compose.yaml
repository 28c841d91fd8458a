services:
  web:
    image: ${IMAGE:-nginx:alpine}
    deploy:
      replicas: 2
