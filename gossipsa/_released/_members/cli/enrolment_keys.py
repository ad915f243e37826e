from gossipsa.cli.issued_identities import logger as logger
from gossipsa.cli.issued_identities import recorded_grants as recorded_grants
