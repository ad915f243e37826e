from tests.protocol_tables import PAGE, page


def test_page_of_messages_says_what_is_declared() -> None:
    assert PAGE.read_text() == page(), "regenerate it: python -m tests.protocol_tables"
