"""Health tracking in the simulator: checks that fail, their campaign, checkers and planted bugs."""
