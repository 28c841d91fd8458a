"""What everyday command lines did in each release, and the means to run them again."""
