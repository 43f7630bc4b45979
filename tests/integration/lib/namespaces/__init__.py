"""Machines, mounts and networks in Linux namespaces, for tests that run as root."""
