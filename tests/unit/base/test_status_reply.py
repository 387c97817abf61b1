"""The types of the status reply name the fields that the scheduler really sends."""

from dataclasses import fields

import pytest

from standfast.base.cluster_status import NodeStatus, ObservedClusterState, OperationStatus, ResourceStatus
from standfast.base.status_reply import NodeJson, OperationJson, ResourceJson, Situation


@pytest.mark.parametrize(
    ("declared", "sent"),
    [(NodeJson, NodeStatus), (ResourceJson, ResourceStatus), (OperationJson, OperationStatus), (Situation, ObservedClusterState)],
)
def test_json_type_has_the_fields_of_its_class(declared, sent):
    assert list(declared.__annotations__) == [field.name for field in fields(sent)]
