services:
  report:
    image: busybox:1.37
    command: sh -c 'echo "report made on $$NODE at $$(date)"'
    environment:
      NODE: "{{.Node.Hostname}}"
    deploy:
      mode: replicated-job
      x-schedule: {expression: "*/5 * * * *", concurrency: forbid, keep_runs: 5}
