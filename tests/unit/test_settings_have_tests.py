"""Every setting that only Standfast has must have a test that checks its effect.

A setting can be parsed and documented, and still do nothing. A new setting therefore fails here until TESTS names its test.
"""

import re

import pytest

from tests.unit.own_settings import ROOT, own_settings

TESTS = {
    "test_one_of_two_partitioned_nodes_survives_with_neutron_and_neither_without_it": (
        "quorum.device.openstack.cloud quorum.device.openstack.network "
        "quorum.device.openstack.address quorum.device.openstack.hold"
    ),
    "test_silence_floor_ms_setting_delays_declaring_a_silent_node_down": "standfast.silence_floor_ms",
    "test_early_takeover_setting_shortens_the_outage_of_a_pair_by_the_time_of_the_probes": "standfast.early_takeover",
    "test_lease_ms_setting_keeps_the_address_up_while_the_engine_hangs": "standfast.lease_ms",
    "test_node_keeps_its_keys_below_the_etcd_prefix_with_a_lease_of_the_configured_ttl": (
        "standfast.engine standfast.etcd.endpoints standfast.etcd.prefix standfast.etcd.ttl"
    ),
    "test_etcd_admits_valid_credentials_and_a_wrong_password_is_reported": (
        "standfast.etcd.ca_file standfast.etcd.cert_file standfast.etcd.key_file standfast.etcd.user standfast.etcd.password_file"
    ),
    "test_setting_openstack_cloud_configures_the_ports_of_a_live_cluster": "openstack-cloud",
    "test_failover_in_exclusive_mode_moves_port_ownership_before_the_address_starts": "openstack-mode",
    "test_allow_records_addresses_in_a_property_and_revoke_removes_them": "openstack-allow",
    "test_openstack_dvr_decides_whether_a_move_updates_the_new_holders_port": "openstack-dvr",
    "test_port_created_before_openstack_cloud_is_set_is_marked_with_the_cluster_id": "openstack-id",
    "test_native_false_runs_the_shell_agent_from_the_next_start_until_the_stop": "native",
    "test_file_that_differs_between_nodes_makes_readiness_unproven_unless_ignored": "readiness-ignore",
    "test_agents_run_only_when_asked_and_never_in_maintenance": "readiness-validate",
    "test_users_can_add_a_file_and_a_command_or_turn_the_tests_off": "readiness readiness-files readiness-command",
    "test_lease_parameter_sets_the_lifetime_of_the_address_in_the_kernel": "lease",
    "test_health_check_parameters_decide_whether_its_failover_ip_stays_up": "check fall rise timeout",
    "test_init_fail_holds_back_only_a_host_without_an_address": "init_fail",
    "test_success_after_sigterm_counts_only_with_a_grace": "grace",
    "test_check_with_a_user_drops_root_before_it_runs_the_command": "user",
    "test_health_check_sets_its_attribute_and_does_not_fail_on_the_http_status_listed_in_elsewhere": "name elsewhere",
    "test_path_variables_move_the_files_of_the_daemons_and_the_tools_follow": (
        "STANDFAST_CONFIG STANDFAST_RUN_DIR STANDFAST_STATE_DIR"
    ),
    "test_cloud_worker_queries_the_url_in_standfast_metadata_url": "STANDFAST_METADATA_URL",
    "test_practice_cluster_accepts_commands_and_faults_from_another_terminal": "STANDFAST_PLAY_DIR",
    "test_script_with_a_user_inherits_only_the_variables_that_every_user_may_read": "STANDFAST_PRIVATE_VARIABLES",
    "test_journal_gets_the_code_as_a_field_and_each_line_once": "STANDFAST_CODE",
}
"""For each test, the settings whose effect it checks."""


@pytest.fixture(scope="module")
def existing_tests() -> set[str]:
    return {name for path in (ROOT / "tests").rglob("test_*.py") for name in re.findall(r"def (test_\w+)", path.read_text())}


def test_every_standfast_specific_setting_is_mapped_to_a_test() -> None:
    assert own_settings() - set(" ".join(TESTS.values()).split()) == set()


def test_tests_listed_in_the_settings_table_exist(existing_tests: set[str]) -> None:
    assert set(TESTS) - existing_tests == set()
