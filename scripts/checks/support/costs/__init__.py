"""The parts of scripts/checks/costs."""
