"""Pure functions between the JSON of Docker's API and our messages."""
