"""Waits, ports, processes and other tools that need no cluster."""
