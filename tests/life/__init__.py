"""The life test; README.md describes it."""
