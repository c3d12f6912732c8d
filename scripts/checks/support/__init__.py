"""What the checks that are written in Python share."""
