"""Chooses how the files of tasks return, from the flags and variables in which clients ask for that."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from swarm.exec.ipc.variables import (
    AS_SUBMITTED_VARIABLE,
    IN_PLACE_VARIABLE,
    PASSES_FILES_VARIABLE,
    POOL_VARIABLE,
)
from swarm.exec.runtime.listing_order import STEP_VARIABLE
from swarm.workspace.file_return import FileReturn, Route

if TYPE_CHECKING:
    from swarm.workspace.manifest import Header


def file_return_for(variables: Mapping[str, str], header: Header | None) -> FileReturn:
    """Return the way for the variables of an environment, and the header of its workspace if it has one."""
    is_loss_an_error = bool(variables.get(IN_PLACE_VARIABLE))
    if header is None:
        return FileReturn(is_loss_an_error=is_loss_an_error)
    if variables.get(PASSES_FILES_VARIABLE) or variables.get(STEP_VARIABLE):
        route = Route.LAYER
    elif header.is_whole:
        route = Route.KEPT
    elif header.is_in_place:
        route = Route.UPLOAD
    else:
        route = Route.DROPPED
    return FileReturn(
        route,
        is_merged=header.is_in_place or route is Route.LAYER,
        has_program=header.is_live,
        follows_earlier_calls=header.is_live and AS_SUBMITTED_VARIABLE not in variables,
        is_saved_in_place=header.is_in_place,
        may_be_repeated=POOL_VARIABLE in variables,
        is_loss_an_error=is_loss_an_error,
    )
