"""The calls to Docker's HTTP API that RPCs make, as typed functions. Every failure is an EngineError."""
