x-site: &site
  image: busybox:1.37
  command: sh -c 'mkdir /www && echo "$$NAME" > /www/index.html && exec httpd -f -h /www'
  environment:
    NAME: "{{.Service.Name}}"
  init: true

services:
  proxy:
    image: nginx:1.27
    command: nginx
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro"]
    ports: [{target: 80, published: 8084, x-local: prefer}]  # the node's own proxy sees the client's address
    depends_on: [shop, wiki]
    deploy: {mode: global}
  shop: *site
  wiki: *site
