"""Autoscaling: how many replicas the load asks for, and how many the service can get."""
