"""The table of input limits in docs/reference.md.

tests/unit/test_limits.py exceeds each one and expects a refusal. tests/sim/test_sim_limits.py stays just within each one.
"""

from __future__ import annotations

from collections.abc import Iterator

from standfast.api import request_fields
from standfast.base import secret_versions
from standfast.base.ids import NODES_MAX
from standfast.base.input_limits import (
    CIB_BYTES_MAX,
    CONFIGURATION_BYTES_MAX,
    FAILOVER_IPS_MAX,
    IPV6_FAILOVER_IPS_MAX,
    LONG_LEASE_S_MIN,
    REQUEST_BYTES_MAX,
    SHORT_LEASE_IPV6_FAILOVER_IPS_MAX,
    format_size,
)
from standfast.cib import change_format, cib_document
from standfast.config import cluster_config
from standfast.crm_language import lexer
from standfast.crm_language.keepalived import syntax as keepalived_syntax
from standfast.engine.embedded import cluster_reload
from standfast.executor import agent_environment, agent_metadata
from standfast.shell.editing import run_script
from standfast.tools import fence_openstack, import_keepalived
from standfast.web import http_server

LIMITS = {
    "CIB, or any other XML file, after decompression": format_size(CIB_BYTES_MAX),
    "configuration in the CIB, without indentation": format_size(CONFIGURATION_BYTES_MAX),
    "nesting of the CIB": f"{cib_document.XML_NESTING_DEPTH_MAX} elements",
    "XPath": f"{change_format.XPATH_CHARS_MAX:,} characters",
    "one change of a running cluster": f"{format_size(change_format.CHANGE_BYTES_MAX)} compressed, about ten times that as XML",
    "operations in one change": f"{change_format.OPERATIONS_PER_CHANGE_MAX:,}",
    "failover IPs": f"{FAILOVER_IPS_MAX:,}",
    "IPv6 addresses among them, which Linux renews slowly": (
        f"{IPV6_FAILOVER_IPS_MAX:,}, or {SHORT_LEASE_IPV6_FAILOVER_IPS_MAX} if a `lease` is below {LONG_LEASE_S_MIN}"
    ),
    "text for `crm`": f"{lexer.INPUT_TEXT_CHARS_MAX:,} characters",
    "statements in a text for `crm`": f"{lexer.STATEMENTS_MAX:,}",
    "words in one statement": f"{lexer.TOKENS_PER_STATEMENT_MAX:,}",
    "name of a resource or constraint in `crm`": f"{lexer.NAME_CHARS_MAX} characters",
    "cluster script": format_size(run_script.SCRIPT_BYTES_MAX),
    "corosync.conf": format_size(cluster_config.COROSYNC_CONF_BYTES_MAX),
    "corosync.conf that `crm` sends to the other nodes": format_size(cluster_reload.CHANGED_FILE_BYTES_MAX),
    "lines of corosync.conf, without comments": f"{cluster_config.SETTING_LINES_MAX:,}",
    "line of corosync.conf": format_size(cluster_config.LINE_BYTES_MAX),
    "nesting of corosync.conf": f"{cluster_config.SECTION_NESTING_MAX} sections",
    "nodes in corosync.conf": f"{NODES_MAX}",
    "keepalived.conf, and each included file": format_size(import_keepalived.KEEPALIVED_CONF_BYTES_MAX),
    "line of keepalived.conf, with its variables": f"{keepalived_syntax.LINE_CHARS_MAX:,} characters",
    "keepalived.conf with includes and variables": (
        f"{keepalived_syntax.EXPANDED_LINES_MAX:,} lines, {keepalived_syntax.EXPANDED_CHARS_MAX:,} characters"
    ),
    "nesting of keepalived's variables, includes or braces": f"{keepalived_syntax.NESTING_DEPTH_MAX}",
    "one parameter of a resource": format_size(agent_environment.PARAMETER_VALUE_BYTES_MAX),
    "all parameters of a resource": format_size(agent_environment.ENVIRONMENT_BYTES_MAX),
    "secret": format_size(secret_versions.SECRET_BYTES_MAX),
    "metadata of an agent": format_size(agent_metadata.XML_BYTES_MAX),
    "openrc file": format_size(fence_openstack.OPENRC_BYTES_MAX),
    "request to the local API": format_size(REQUEST_BYTES_MAX),
    "nesting of a request": f"{request_fields.REQUEST_NESTING_DEPTH_MAX} levels",
    "name in a request": f"{request_fields.FIELD_CHARS_MAX:,} characters",
    "number in a request's XML": f"{request_fields.CONSECUTIVE_DIGITS_MAX:,} digits",
    "attributes of one element in a request's XML": str(request_fields.ATTRIBUTES_PER_ELEMENT_MAX),
    "facts of a history entry": format_size(request_fields.HISTORY_ENTRY_BYTES_MAX),
    "form on the web page, URL-encoded": format_size(http_server.BODY_BYTES_MAX),
    "URL and headers of a request to the web page": format_size(http_server.HEAD_BYTES_MAX),
    "fields in a form or URL of the web page": f"{http_server.FORM_FIELDS_MAX}",
}


def limits_table() -> Iterator[str]:
    """Yield the lines of the table."""
    yield "| input | limit |"
    yield "|---|---|"
    for name, limit in LIMITS.items():
        yield f"| {name} | {limit} |"
