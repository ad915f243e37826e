"""Small bugs in the product's source, each with the test that must catch it.

`sim/mutations` has the bugs that the simulator's checkers must find. These here are for single tests, also in
code that the simulator does not run.
"""

from pathlib import Path
from typing import NamedTuple

_PACKAGE = Path(__file__).parents[2] / "gossipsa"


class PlantedBug(NamedTuple):
    file: str
    """Below `gossipsa`."""
    right: str
    wrong: str
    test: str
    """The ID of a test function. CI runs it, however long it takes."""

    @property
    def path(self) -> Path:
        return _PACKAGE / self.file

    def source(self) -> str:
        """Return the file's text with the bug. Raises ValueError if its place has changed."""
        text = self.path.read_text()
        if (count := text.count(self.right)) != 1:
            raise ValueError(
                f"gossipsa/{self.file} has {self.right!r} {count} times instead of once; "
                "update its entry in tools/mutate/planted_bugs.py"
            )
        return text.replace(self.right, self.wrong)


_HOT_STANDBY, _RECONCILER = "tests/core/failover/hot_standby", "tests/backends/reconciler"

PLANTED_BUGS = {
    "share_accepted_twice": PlantedBug(
        "core/failover/keys/lane_sharing.py",
        "message.number <= self._last",
        "message.number < self._last",
        "tests/core/failover/keys/test_lane_sharing.py"
        "::test_lane_that_was_passed_on_returns_only_with_a_newer_share",
    ),
    "share_floor_forgets_own_range": PlantedBug(
        "ipsec/lanes.py",
        "return max(self.floor, self.reserved)",
        "return self.floor",
        "tests/core/replication/test_lane_ledger.py::test_no_block_is_used_twice",
    ),
    "returned_records_discarded": PlantedBug(
        "core/failover/recovery/adoption.py",
        "self._returned.extend(requester.finish())",
        "requester.finish()",
        "tests/sim/test_causes.py::test_restarted_owner_uses_its_returned_records",
    ),
    "group_goes_on_when_owner_is_back": PlantedBug(
        "core/failover/takeover/serving.py",
        "if facts.has_owner_returned else",
        "if False else",
        f"{_HOT_STANDBY}/test_group_conditions.py::test_prepared_messages_are_not_sent_after",
    ),
    "armed_range_ignores_sent_counter": PlantedBug(
        "core/failover/hot_standby/arming.py",
        "max(key.ceiling, counters.sent if counters else 0)",
        "key.ceiling",
        f"{_HOT_STANDBY}/test_group_limits.py"
        "::test_armed_range_lies_above_what_the_owner_has_sent_beyond_its_ceiling",
    ),
    "armed_despite_own_live_client": PlantedBug(
        "core/failover/hot_standby/arming.py",
        "or bool(owned.of_peer(record.state) or owned.with_any_address(record.virtual_addresses))",
        "",
        f"{_HOT_STANDBY}/test_group_limits.py"
        "::test_copy_is_not_armed_beside_a_connection_that_the_standby_serves",
    ),
    "group_ignores_owner_alive_answer": PlantedBug(
        "core/failover/hot_standby/group_claims.py",
        "not (self._awaited or self._objecting)",
        "not self._awaited",
        f"{_HOT_STANDBY}/test_group_conditions.py::test_group_gives_up_after_repeated_objections",
    ),
    "spent_range_written_again": PlantedBug(
        "backends/reconciler/numbers.py",
        "min(max(offer.sent, key.spent), ",
        "min(offer.sent, ",
        f"{_RECONCILER}/test_numbers.py::test_refused_keys_spend_their_range",
    ),
    "armed_client_sent_unguarded": PlantedBug(
        "backends/reconciler/sending.py",
        "entry.client in unguarded or ",
        "",
        f"{_RECONCILER}/test_armed_guards.py::test_client_whose_guard_is_refused_is_not_sent",
    ),
    "held_block_lifted": PlantedBug(
        "backends/reconciler/blocks.py",
        "for each in listed if each not in self._held and ",
        "for each in listed if ",
        f"{_RECONCILER}/test_blocks.py::test_held_block_of_a_served_client_stays",
    ),
    "secret_outlives_its_hour": PlantedBug(
        "cli/setup/invitation.py",
        "closes_s=issued_s + _LIFE_S",
        "closes_s=issued_s + IDENTITY_LIFE_S",
        "tests/cli/setup/test_gateway.py::test_unusable_secret_changes_nothing",
    ),
    "yes_restarts_charon": PlantedBug(
        "cli/setup/terminal.py",
        "not arguments.yes and agrees(",
        "arguments.yes or agrees(",
        "tests/cli/setup/test_gateway.py::test_charon_with_clients_keeps_its_files_until_it_may_restart",
    ),
    "barrier_overtakes_reports": PlantedBug(
        "backends/strongswan/exporting/follower.py",
        "await self.catch_up()\n                await self.outbox.put_last(",
        "await self.outbox.put_last(",
        "tests/backends/strongswan/exporting/test_follower.py"
        "::test_barrier_follows_all_that_charon_has_reported",
    ),
    "byte_limit_ignored": PlantedBug(
        "backends/strongswan/vici/sa_listing.py",
        '_seconds(described, "rekey_bytes") or ',
        "",
        "tests/backends/strongswan/vici/test_sa_listing.py::test_volume_limits_of_a_child",
    ),
    "changed_sas_stated_as_final": PlantedBug(
        "core/failover/switchover/final_states.py",
        "state != record.state or ",
        "",
        "tests/core/failover/switchover/test_final_states.py::test_change_after_the_stop_is_a_doubt",
    ),
    "lowered_counter_not_reported": PlantedBug(
        "daemon/clients/witness.py",
        "self._outbound.set_back(sas, changed, served, gone)",
        "()",
        "tests/daemon/clients/test_witness.py::test_counter_that_is_set_back_names_its_client_and_key",
    ),
    "any_probe_tag_accepted": PlantedBug(
        "core/addresses/reachability.py",
        " if event.data == encode_probe(leg, each, known.epoch)]",
        "]",
        "tests/core/addresses/test_reachability.py"
        "::test_probe_with_another_tag_gets_no_answer_and_proves_nothing",
    ),
    "samples_not_authenticated": PlantedBug(
        "core/failover/repair/dropped_packets.py",
        " or not _is_authentic_traffic(record.state, child, sample.packet, sequence)",
        "",
        "tests/core/failover/repair/test_dropped_packets.py::test_other_packets_are_no_evidence",
    ),
    "unknown_keys_reinstalled": PlantedBug(
        "core/failover/takeover/reinstallations.py",
        "if context.record.state.lacks_keys:",
        "if False:",
        "tests/core/failover/ownership/test_quiet_clients.py"
        "::test_roamed_client_is_reinstalled_only_once_its_keys_are_known",
    ),
    "returning_address_blames_firewall": PlantedBug(
        "core/addresses/places.py",
        " and self._known[address].since_ns <= at_ns",
        "",
        "tests/core/failover/repair/test_unserved_clients.py"
        "::test_refusal_counts_only_if_the_host_had_the_address_during_the_whole_reading",
    ),
}
