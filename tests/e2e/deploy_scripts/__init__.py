"""Deploy scripts, and what plays them under docker compose and on a cluster."""
