"""What clients learn of deploys that fail, and how they go on."""
