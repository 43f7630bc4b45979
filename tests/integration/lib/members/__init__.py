"""Clusters of real members on loopback, and what tests read from them."""
