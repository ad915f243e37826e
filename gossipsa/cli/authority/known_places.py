"""The addresses of admitted gateways: a file beside the trust list, with one gateway on each line.

A join token lists some of them as seeds. An outdated address is harmless as long as one seed answers.
"""

import logging
from pathlib import Path

from gossipsa.config_files.config_table import parse_endpoint
from gossipsa.config_files.input_files import file_bytes
from gossipsa.identifiers import Endpoint
from gossipsa.key_files import append_to_file
from gossipsa.plain_text import saved_text

logger = logging.getLogger(__name__)


def places_file(trust_file: Path) -> Path:
    """The file that lists the addresses of a mesh's gateways."""
    return trust_file.with_name(f"{trust_file.name}.places")


def list_place(trust_file: Path, name: str, place: Endpoint) -> None:
    """Adds a gateway. Raises ConfigurationError."""
    append_to_file(places_file(trust_file), f"{place} {name}\n")


def known_places(trust_file: Path) -> list[tuple[str, Endpoint]]:
    """Each gateway's name and address, most recently admitted first. Damaged lines are skipped."""
    file = places_file(trust_file)
    places: dict[str, Endpoint] = {}
    try:
        lines = saved_text(file_bytes(file)).splitlines()
    except FileNotFoundError:
        return []
    except OSError as error:
        logger.warning("%s: cannot be read: %s", file, error.strerror)
        return []
    for number, line in enumerate(lines, 1):
        place, _, name = line.strip().partition(" ")
        try:
            if place:
                places.pop(name, None)
                places[name] = parse_endpoint(place)
        except ValueError as error:
            logger.warning("%s: line %d is ignored: %s", file, number, error)
    return list(reversed(places.items()))
