"""Random requests go to a plain engine and to a cluster, whose answers may differ only as the manual says."""
