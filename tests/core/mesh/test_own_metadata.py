"""What a gateway tells the whole mesh of itself."""

from gossipsa.core.mesh.own_metadata import OwnMetadata
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.core.swim.settings import LAN
from tests.client_states import GATEWAY


def times_told(*, records: int, live: int) -> int:
    metadata = OwnMetadata(GatewaySettings(ike_addresses=(GATEWAY.address,), mesh_endpoint=GATEWAY, swim=LAN))
    return sum(metadata.count(number, live=live) for number in range(records))


def test_few_records_are_no_news_to_a_large_mesh_and_many_are() -> None:
    """With 150 gateways and 20 clients each, every word had others place anew, and tell of that."""
    assert times_told(records=200, live=4) == 2
    assert times_told(records=200, live=150) == 0
    assert times_told(records=10_000, live=150) > 5
