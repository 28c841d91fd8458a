# `.venv/bin/mkdocs build` makes the site in dist/site.
site_name: Raftswarm
site_dir: dist/site
strict: true
hooks: [scripts/mkdocs_hooks.py, scripts/grpc_reference.py, scripts/command_reference.py]
theme:
  name: material
  font: false
  features: [navigation.tabs, navigation.footer, content.code.copy]
markdown_extensions: [pymdownx.superfences, toc: {permalink: true}]
validation: {omitted_files: warn, unrecognized_links: warn, anchors: warn}
nav:
  - Start:
      - index.md
      - overview.md
      - start/demo.md
      - start/install.md
      - start/tutorial.md
      - start/machines.md
      - start/coming-from.md
      - start/import.md
      - start/troubleshooting.md
      - start/limits.md
  - Use:
      - use/compose.md
      - use/docker.md
      - use/stacks.md
      - use/web.md
      - use/images.md
      - use/volumes.md
      - use/backups.md
      - use/restore.md
      - use/databases.md
      - use/secrets.md
      - use/placement.md
      - use/updates.md
      - use/jobs.md
      - use/routes.md
      - use/route-certificates.md
      - use/router-labels.md
      - use/route-requests.md
      - use/route-states.md
      - use/networks.md
      - use/logs.md
      - use/containers.md
      - use/container-options.md
  - Operate:
      - operate/nodes.md
      - operate/managers.md
      - upgrading.md
      - operate/alerts.md
      - operate/monitoring.md
      - operate/web.md
      - operate/node-network.md
      - operate/proxy.md
      - operate/certificates.md
  - Secure:
      - secure/model.md
      - secure/users.md
      - secure/sso.md
      - secure/policies.md
      - secure/audit.md
  - Reference:
      - reference/command-line.md
      - reference/commands.md
      - reference/x-keys.md
      - reference/python.md
      - reference/grpc.md
      - reference/http.md
      - reference/docker-api.md
      - reference/performance.md
      - reference/glossary.md
  - Internals:
      - architecture.md
      - internals/raft.md
      - internals/testing.md
      - internals/design.md
