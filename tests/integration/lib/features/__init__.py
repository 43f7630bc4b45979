"""Clusters with backups, a major upgrade, poolers or Citus."""
