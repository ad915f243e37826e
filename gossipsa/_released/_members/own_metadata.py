from gossipsa._released._calls import supply
from gossipsa.core.mesh.own_metadata import OwnMetadata

supply(OwnMetadata, "count", "live", lambda _: 0)
