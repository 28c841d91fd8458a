"""Which certificate each host of a route needs, and when one is ordered. Times are seconds on the wall clock."""
