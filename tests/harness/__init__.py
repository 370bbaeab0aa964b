"""The pytest fixtures and their parts; see README.md."""
