"""docker-py's integration tests, run against a cluster and against an engine: `scripts/conformance`."""
