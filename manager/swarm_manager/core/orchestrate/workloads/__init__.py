"""Services that are not simply kept running: jobs, schedules and the containers of `docker run`."""
