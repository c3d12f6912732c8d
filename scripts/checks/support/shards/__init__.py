"""The parts of scripts/checks/shards."""
