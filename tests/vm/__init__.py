"""One node in a real virtual machine; run.py has the steps."""
