"""The tests that guard each rule of "What must always hold" in CONTRIBUTING.md.

CI runs them however long they take. `test_guards.py` fails if a rule has none, or if one is gone.
An entry names a file, a test function, or the start of an ID with parameters.
"""

from tools.mutate.planted_bugs import PLANTED_BUGS

_GRID = "tests/sim/test_grid.py::test_no_client_is_lost_avoidably"
_SCENARIO = "tests/sim/test_scenarios.py::test_scenario_breaks_no_promise"
_FOUND = "tests/sim/test_mutations.py::test_planted_bug_is_found"
_LAN = "tests/system/test_acceptance.py"

GUARDS = {
    "Numbers": (
        "tests/ipsec/test_lanes.py",
        "tests/core/replication/test_lane_ledger.py",
        "tests/core/failover/keys/test_lane_sharing.py",
        "tests/core/failover/message_ids/test_used_message_ids.py",
        "tests/backends/reconciler/test_interruptions.py",
        "tests/sim/test_one_key.py",
        "tests/sim/test_host_clock.py",
        "tests/sim/test_scenarios.py::test_no_storm_breaks_what_must_never_break",
        "tests/formal/test_arming_model.py::test_no_number_is_used_twice_or_claimed_below_a_grant",
        "tests/formal/test_shared_lanes_model.py::test_no_number_is_used_twice_in_any_state",
        "tests/formal/test_takeover_model.py::test_no_number_is_used_twice_in_any_state",
        *(f"{_FOUND}[{bug}]" for bug in ("numbers_from_zero", "lanes_granted_twice", "iv_repeated")),
        f"{_LAN}::test_no_sequence_number_is_used_twice[lan-",
    ),
    "Clear text": (
        "tests/backends/reconciler/test_armed_guards.py",
        "tests/backends/reconciler/test_untimely_effects.py",
        "tests/daemon/features/guards/test_network_guards.py",
        "tests/formal/test_reconciler_model.py::test_no_fault_at_any_step_breaks_a_guarantee",
        f"{_FOUND}[address_without_policies]",
        f"{_LAN}::test_nothing_leaves_in_the_clear[lan-",
    ),
    "Keys": (
        "tests/daemon/test_secrecy.py",
        "tests/daemon/state/test_restart_store.py::test_memory_is_locked_and_only_for_root",
        "tests/daemon/state/test_restart_store.py::test_segment_of_another_user_gets_no_keys",
        "tests/ikev2/test_message.py::test_keys_do_not_show_in_repr",
        "tests/backends/strongswan/ha/test_ha_codec.py::test_secrets_do_not_show_in_a_message",
        "tests/daemon/admin/test_admin.py::test_socket_is_its_owners_alone_and_goes_with_the_daemon",
        "tests/test_key_files.py::test_written_key_is_its_owners_alone_and_never_overwritten",
        f"{_LAN}::test_a_local_user_cannot_bind_the_ha_port[lan-",
    ),
    "Own clients": (
        *(f"{_SCENARIO}[gossipsa_{how}-0-True]" for how in ("killed", "stalled", "left")),
        f"{_SCENARIO}[mesh_filtered-0-True]",
        *(f"{_GRID}[lan-2-busy-{fault}]" for fault in ("kill", "leave", "cutoff")),
        "tests/sim/test_two_sites.py::test_each_site_keeps_its_clients_in_a_partition",
        f"{_FOUND}[veto_ignored]",
    ),
    "Sessions": (
        *(f"{_GRID}[lan-2-busy-{fault}]" for fault in ("crash", "charon", "drain", "pause", "unplug")),
        *(f"{_GRID}[{mesh}-2-busy-crash]" for mesh in ("redirect", "route")),
        f"{_GRID}[redirect-2-busy-drain]",
        f"{_GRID}[lan-2-phone-crash]",
        f"{_GRID}[lan-2-phone-standby-unplug]",
        "tests/sim/test_grid.py::test_broken_client_that_no_checker_objects_to_fails_the_grid",
        "tests/sim/test_ended_sessions.py",
        "tests/sim/test_life.py::test_ordinary_life_does_no_harm",
        "tests/system/test_fault_matrix.py::test_no_client_fares_worse_than_its_twin[working-day-",
    ),
    "Reports": (
        "tests/daemon/health/test_summary.py::test_what_was_not_checked_is_not_healthy",
        "tests/daemon/health/test_running_mesh.py",
        "tests/daemon/doctor/test_examination.py",
        "tests/cli/inspect/test_safe_stop.py",
        "tests/core/addresses/test_reachability.py",
        "tests/core/clients/test_parts.py",
        f"{_LAN}::test_doctor_passes_only_once_clients_are_protected[lan-",
    ),
    "Core": (
        "tests/core/test_no_io.py",
        "tests/daemon/test_callbacks.py",
        "tests/sim/test_determinism.py::test_same_seed_gives_the_same_trace_twice_and_another_seed_another",
    ),
    "Releases": (
        *(f"tests/releases/test_{it}.py" for it in ("interface", "values", "documented", "processes")),
        *(f"tests/releases/test_{it}_files.py" for it in ("stored", "setup")),
    ),
}
ALL = (
    *(guard for guards in GUARDS.values() for guard in guards),
    *(bug.test for bug in PLANTED_BUGS.values()),
    *("tests/test_planted_bugs.py", "tests/test_guards.py"),
)


def id_starts(guard: str) -> tuple[str, ...]:
    """Return how the IDs of a guard's tests begin, once a space is appended to them."""
    return (guard,) if "[" in guard else (f"{guard}::", f"{guard}[", f"{guard} ")
