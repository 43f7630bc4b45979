"""Faults of processes, networks and data that tests provoke."""
