x-site: &site
  image: busybox:1.37
  command: sh -c 'mkdir -p /www && echo "$$NAME" > /www/index.html && exec httpd -f -h /www'
  environment:
    NAME: "{{.Service.Name}}"
  init: true
  deploy: {replicas: 2}

services:
  shop:
    <<: *site
    x-routes: ["shop.${DOMAIN:-localhost}"]
  wiki:
    <<: *site
    x-routes: ["wiki.${DOMAIN:-localhost}"]
