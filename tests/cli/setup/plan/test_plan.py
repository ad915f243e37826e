"""An edited gossipsa.toml stays in the format in which the operator saved it."""

import pytest


@pytest.mark.parametrize(
    ("mark", "encoding", "end"),
    [
        ("", "utf-8", "\r\n"),
        ("", "utf-8", "\r"),
        ("\ufeff", "utf-8", "\n"),
        ("\ufeff", "utf-16-le", "\r\n"),
        ("\ufeff", "utf-16-be", "\n"),
    ],
)
def test_init_and_join_keep_encoding_and_line_ends(operator, mark, encoding, end):
    def saved(text):
        return (f"{mark}# Zürich, from another editor\n" + text.replace("\n", end)).encode(encoding)

    operator.init("a", "--listen", "192.0.2.1")
    file = operator.config("a")
    text = file.read_text()
    file.write_bytes(saved(text))
    request = operator.init("a", "--set", "replication.replicas=3")
    assert operator.join("a", operator.admit(request, "--seed", "192.0.2.2")) == 0
    text = text.replace("seeds = []", 'seeds = ["192.0.2.2:7946"]')
    assert file.read_bytes() == saved(f"{text}\n[replication]\nreplicas = 3\n")
