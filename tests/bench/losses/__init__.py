"""The parts of node_loss.py: its rows, their clusters, the application, the faults, and the printed tables."""
