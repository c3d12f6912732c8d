"""The commands that the check `differential` sends to both servers."""
