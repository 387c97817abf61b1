"""The `crm node` commands: standby, maintenance, fencing and node attributes."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Any

from lxml import etree

from standfast.base.cib_values import is_true
from standfast.base.quoting import quoted
from standfast.client.local_files import selected_cib_file
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.format_objects import FormatContext, format_nvpair
from standfast.shell.command_table import (
    ALL_NODES_OPTION,
    CommandCall,
    Level,
    command,
    exactly_one,
    split_flags,
    split_output_option,
    usage_error,
)
from standfast.shell.editing import configuration_attributes
from standfast.shell.editing.configuration_attributes import require_node_name
from standfast.shell.editing.node_attributes import NodeAttributes
from standfast.shell.end_of_maintenance import may_node_maintenance_end
from standfast.shell.why_and_what_if import confirm_node_is_off

STANDBY_LIFETIMES = ("reboot", "forever")
_ATTRIBUTE_USAGE_TEMPLATE = "{0} NODE set NAME VALUE\n{0} NODE delete NAME\n{0} NODE show NAME"


class NodeLevel(Level):
    """The `node` level. If a command's NODE argument is optional, it defaults to the local node."""

    name = "node"

    @command("show [NODE]", "show the nodes and their attributes", "list", "status", completes=("node",))
    def do_show(self, call: CommandCall) -> bool:
        """Print each node as `NAME(ID): member`, followed by its attributes. Offline nodes are marked."""
        words, form = split_output_option(call.words)
        root = self.cluster.cib()
        configuration = Configuration(root)
        wanted = [require_node_name(configuration, name) for name in words] or sorted(configuration.node_names())
        shown = [self._describe_node(root, configuration, name) for name in wanted]
        if form == "json" or self.session.options.wants_json:
            self.session.write_json(shown)
            return True
        for node in shown:
            head = node["name"] if node["name"] == node["id"] else f"{node['name']}({node['id']})"
            self.output.write(f"{head}: {node['type']}{'' if node['online'] else '(offline)'}")
            for line in node["lines"]:
                self.output.write(f"\t{line}")
        return True

    @command(
        "standby [NODE|--all] [reboot|forever]",
        "move all resources off a node and keep them off",
        completes=("node", "lifetime"),
        destructive=True,
        options=ALL_NODES_OPTION,
    )
    def do_standby(self, call: CommandCall) -> bool:
        """Put nodes in standby, so that their resources move away.

        With `reboot`, standby ends when the node leaves the cluster.
        """
        words, _ = split_flags(call.words, "--all")
        lifetime = words.pop() if words and words[-1] in STANDBY_LIFETIMES else "forever"
        names = self._target_nodes(words, is_all=len(words) < len(call.words) and "--all" in call.words)
        where = NodeAttributes(self.cluster, "status" if lifetime == "reboot" else "nodes")
        done = self.session.run_and_wait(lambda: where.put(names, "standby", "on"), shows_progress=True)
        for name in names:
            self.output.info(f"standby node {name}")
        return done

    @command("online [NODE|--all]", "let resources run on a node again", completes=("node",), options=ALL_NODES_OPTION)
    def do_online(self, call: CommandCall) -> bool:
        """Take nodes out of standby, whether it was permanent or set until reboot."""
        words, is_all = split_flags(call.words, "--all")
        names = self._target_nodes(words, is_all=is_all)
        lasting, passing = (NodeAttributes(self.cluster, section) for section in ("nodes", "status"))

        def act() -> None:
            passing.remove(names, "standby")
            lasting.put([name for name in names if lasting.get(name, "standby") not in (None, "off")], "standby", "off")

        done = self.session.run_and_wait(act, shows_progress=True)
        for name in names:
            self.output.info(f"online node {name}")
        return done

    @command("maintenance [NODE]", "stop managing the resources on a node", completes=("node",))
    def do_maintenance(self, call: CommandCall) -> bool:
        return self._set_maintenance(self._target_nodes(call.words), "true")

    @command("ready [NODE]", "end the maintenance of a node", completes=("node",))
    def do_ready(self, call: CommandCall) -> bool:
        names = self._target_nodes(call.words)
        return all(may_node_maintenance_end(self.session, name) for name in names) and self._set_maintenance(names, "off")

    def _set_maintenance(self, names: list[str], value: str) -> bool:
        return self.session.run_and_wait(lambda: NodeAttributes(self.cluster, "nodes").put(names, "maintenance", value))

    @command("delete NODE", "remove a node that is gone for good", completes=("node",), destructive=True, takes=exactly_one())
    def do_delete(self, call: CommandCall) -> bool:
        """Delete a node from the CIB's configuration and status. The cluster refuses this for an active node.

        With `crm --force`, remove an active node as `crm cluster remove` does.
        """
        if self.is_forced and self._is_online_member(call.words[0]):
            from standfast.shell.hosts.remove_nodes import remove_nodes

            return remove_nodes(self.session, call.words, is_agreed=True, is_forced=True)
        self.cluster.call("node.forget", node=call.words[0])
        self.output.info(f"node {call.words[0]} deleted")
        return True

    def _is_online_member(self, name: str) -> bool:
        """Return True if the node is online in the running cluster. What a draft or a file says about it does not count."""
        nodes = () if selected_cib_file() else self.cluster.status()["situation"]["nodes"]
        return any(node["name"] == name and node["kind"] == "member" and node["online"] for node in nodes)

    @command(
        "fence NODE",
        "turn a node off and on again, by its fencing device",
        completes=("node",),
        destructive=True,
        takes=exactly_one(),
    )
    def do_fence(self, call: CommandCall) -> bool:
        """Reboot a node through its fence device, and wait until the device confirms it.

        A user at a terminal is asked first if the node is online.
        """
        from standfast.fencing.fencing_devices import FENCING_ANSWER_TIMEOUT_S

        asks = self.output.is_interactive and not self.is_forced and self._is_online_member(call.words[0])
        if asks and not self.output.ask(f"{call.words[0]} is online. Cut its power, without stopping its services"):
            return False
        done = self.cluster.call("fence", FENCING_ANSWER_TIMEOUT_S, node=call.words[0], action="reboot", client="crm")
        self.output.info(f"node {call.words[0]} was fenced by {done.get('delegate', '')}")
        return True

    @command("clearstate NODE", "confirm that a node is down", completes=("node",), destructive=True, takes=exactly_one())
    def do_clearstate(self, call: CommandCall) -> bool:
        """Declare a lost node to be down, so that its resources start elsewhere. The user must be sure that the node is off."""
        if not confirm_node_is_off(self.session, call.words[0]):
            return False
        self.cluster.call("fence.confirm", node=call.words[0], client="crm")
        self.output.info(f"node {call.words[0]} is confirmed down")
        return True

    @command(
        "accept-old-data NODE [RESOURCE...] [--yes]",
        "let a node serve although it has missed data, which is then lost",
        completes=("node", "resource"),
        destructive=True,
        notes=(
            "NODE is the surviving node. It serves everything that waits there, or only the named resources. Whatever was "
            "written without NODE is lost, so start the awaited node instead, if you can."
        ),
    )
    def do_accept_old_data(self, call: CommandCall) -> bool:
        from standfast.shell.accept_old_data import accept_old_data

        words, is_agreed = split_flags(call.words, "--yes", "-y")
        if not words:
            raise usage_error("accept-old-data NODE [RESOURCE...] [--yes]")
        node = require_node_name(self.cluster.configuration(), words[0])
        return accept_old_data(self.session, node, words[1:], is_agreed=is_agreed or self.session.options.is_forced)

    @command("server [NODE...]", "show a node's address: the server of a remote node, otherwise its name", completes=("node",))
    def do_server(self, call: CommandCall) -> bool:
        configuration = self.cluster.configuration()
        for name in [require_node_name(configuration, word) for word in call.words] or configuration.node_names():
            remote = configuration.find(name)
            server = (
                configuration_attributes.get_attribute(remote.element, configuration_attributes.INSTANCE_ATTRIBUTES_TAG, "server")
                if remote
                else None
            )
            self.output.write(server or name)
        return True

    @command(
        _ATTRIBUTE_USAGE_TEMPLATE.format("attribute"),
        "set, delete or show a permanent attribute",
        completes=("node", "attribute_verb"),
    )
    def do_attribute(self, call: CommandCall) -> bool:
        return self._run_attribute_command(call, NodeAttributes(self.cluster, "nodes"), "nodes")

    @command(
        _ATTRIBUTE_USAGE_TEMPLATE.format("utilization"), "set, delete or show a capacity", completes=("node", "attribute_verb")
    )
    def do_utilization(self, call: CommandCall) -> bool:
        return self._run_attribute_command(call, NodeAttributes(self.cluster, "nodes", is_utilization=True), "utilization")

    @command(
        _ATTRIBUTE_USAGE_TEMPLATE.format("status-attr"),
        "set, delete or show a transient attribute",
        completes=("node", "attribute_verb"),
    )
    def do_status_attr(self, call: CommandCall) -> bool:
        """Set, delete or show a transient node attribute, which is cleared when the node leaves the cluster."""
        return self._run_attribute_command(call, NodeAttributes(self.cluster, "status"), "status")

    def _run_attribute_command(self, call: CommandCall, attributes: NodeAttributes, scope: str) -> bool:
        words = call.words
        if len(words) == 3 and words[1] == "set" and "=" in words[2][1:]:
            words = (*words[:2], *words[2].split("=", 1))
        if len(words) < 3 or words[1] not in ("set", "delete", "show") or (words[1] == "set") != (len(words) == 4):
            raise usage_error(_ATTRIBUTE_USAGE_TEMPLATE.format(call.name).replace("\n", " | "))
        given, verb, key = words[:3]
        name = require_node_name(self.cluster.configuration(), given)
        if verb == "show":
            found = attributes.get(name, key)
            if found is None:
                raise configuration_attributes.missing_attribute_error(f"crm node show {quoted(name)}", key, name)
            self.output.write(f"scope={scope}  name={key} value={found}")
            return True
        is_ending = key == "maintenance" and scope != "utilization" and not (verb == "set" and is_true(words[3]))
        if is_ending and not may_node_maintenance_end(self.session, name):
            return False
        if verb == "set":
            return self.session.run_and_wait(lambda: attributes.put([name], key, words[3]))

        lines: list[str] = []
        done = self.session.run_and_wait(lambda: lines.extend(attributes.remove([name], key)))
        self.output.write("\n".join(lines) if scope != "status" else "")  # crmsh is silent for status attributes
        return done

    def _target_nodes(self, words: Sequence[str], *, is_all: bool = False) -> list[str]:
        """Return the nodes that a command applies to.

        These are all nodes if `is_all` is set, otherwise those in `words`, or the local node if `words` is empty.
        """
        configuration = self.cluster.configuration()
        if is_all:
            return list(configuration.node_names())
        local = words or [str(self.cluster.status()["local_node"]) or os.uname().nodename]
        return [require_node_name(configuration, name) for name in local]

    def _describe_node(self, root: etree._Element, configuration: Configuration, name: str) -> dict[str, Any]:
        found = configuration.find_node(name)
        assert found is not None
        element = found.element
        state = next((state for state in root.iterfind("status/node_state") if state.get("uname") == name), None)
        other = {str(k): str(v) for k, v in element.attrib.items() if k not in ("id", "uname", "type")}
        sets = element.findall("instance_attributes")
        lines = [f"{key}: {value}" for key, value in other.items()]
        lines += [" ".join(format_nvpair(pair, FormatContext()) for pair in each.iterchildren("nvpair")) for each in sets]
        passing = [] if state is None else state.findall("transient_attributes/instance_attributes/nvpair")
        lines += [f"standby={pair.get('value')} until it leaves the cluster" for pair in passing if pair.get("name") == "standby"]
        return {
            "name": name,
            "id": found.ident,
            "type": element.get("type") or "member",
            "online": state is None or state.get("crmd", state.get("in_ccm")) not in ("offline", "false"),
            "attributes": {
                pair.get("name") or "": pair.get("value") or "" for each in sets for pair in each.iterchildren("nvpair")
            },
            "transient": {pair.get("name") or "": pair.get("value") or "" for pair in passing},
            "lines": [line for line in lines if line],
        }
