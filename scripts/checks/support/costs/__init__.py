"""The cases and the data of `command-costs`."""
