"""Five real applications, and the days that `scripts/soak applications` plays with them."""
