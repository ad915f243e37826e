"""What an operator's program inherits from the daemon."""

from gossipsa.backends.programs import run_program


async def test_a_program_gets_the_environment_without_the_supervisors_variables(monkeypatch):
    for name in ("NOTIFY_SOCKET", "WATCHDOG_USEC", "CLOUDSDK_CONFIG"):
        monkeypatch.setenv(name, name)
    script = "echo $NOTIFY_SOCKET $WATCHDOG_USEC $CLOUDSDK_CONFIG >&2; exit 1"
    assert await run_program(["sh", "-c", script], timeout_s=60) == "exit status 1: CLOUDSDK_CONFIG"
