"""crm_resource finds its handlers by name, which the type checker cannot follow."""

from importlib import import_module

from standfast.tools.pacemaker import crm_resource


def test_every_command_of_crm_resource_names_a_function_that_exists() -> None:
    for handler in crm_resource._HANDLER_NAME_BY_COMMAND.values():
        module, _, name = handler.partition(".")
        assert hasattr(import_module(f"{crm_resource.__name__}_{module}"), name), handler
