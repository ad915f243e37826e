from gossipsa.cli.asking import CONFIG_FILE as CONFIG_FILE
from gossipsa.cli.commands import EXIT_CONFIGURATION as EXIT_CONFIGURATION
from gossipsa.cli.commands import EXIT_FAILED as EXIT_FAILED

DRAIN_POLL_S = 0.5
