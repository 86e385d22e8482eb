"""The operations of the local API about services: those of this node, and finding those of the mesh.

`swarm.services` and `swarm service` use them, and so can any language. Every argument is checked here, with
the faulty value in the message: `swarm.services` checks before it asks, others may not.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final, final

from swarm.core.errors import TransportError
from swarm.daemon.api.server import Operation
from swarm.daemon.api.service_finder import ServiceFinder
from swarm.daemon.api.services import ServiceKeeper, own_user
from swarm.home.json_text import from_json
from swarm.registry.records import (
    BadService,
    check_flag,
    check_group,
    check_groups,
    check_id,
    check_name,
    check_params,
    shown,
)
from swarm.registry.wishes import check_node, wish_of


@final
class ServiceOperations:
    """Answers the operations ``services.…``.

    Args:
        keeper: the services of this node.
        finder: finds others.
        groups: the multicast groups that this node has joined for MarcoPolo; empty when it has not.
        system: the folder of root services, for messages.
    """

    def __init__(
        self, keeper: ServiceKeeper, finder: ServiceFinder, groups: tuple[str, ...], system: Path
    ) -> None:
        self._keeper: Final = keeper
        self._finder: Final = finder
        self._joined: Final = groups or None
        self._system: Final = system

    def by_name(self) -> dict[str, Operation]:
        """Return the operations as the local API wants them."""
        return {
            "services.marco": self._marco,
            "services.find": self._find,
            "services.of": self._of,
            "services.has": self._has,
            "services.list": self._list,
            "services.info": self._info,
            "services.publish": self._publish,
            "services.hold": self._hold,
            "services.unpublish": self._unpublish,
            "services.set_permanent": self._set_permanent,
            "services.reload": self._reload,
        }

    async def answer_question(self, text: str) -> object:
        """Answer a question about the mesh that came over a stream: JSON ``{"op": …, "args": {…}}``.

        A question that cannot be is answered ``{"error": "why"}``.
        """
        try:
            question = from_json(text)
            operation = {
                "services.marco": self._marco,
                "services.find": self._find,
                "services.of": self._of,
            }[question["op"]]
            args = question.get("args", {})
            if not isinstance(args, dict):
                raise BadService(f"args are names with values, not {shown(args)}")
            return {"value": await operation(args)}
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            return {"error": str(error) if isinstance(error, BadService) else "no such query"}
        except TransportError as error:
            return {"error": str(error)}

    async def _marco(self, args: dict[str, object]) -> object:
        wish = wish_of({**args, "service": "any"})
        return self._finder.nodes(wish.params, wish.max_nodes, wish.exclude)

    async def _find(self, args: dict[str, object]) -> object:
        return await self._finder.find(wish_of(args))

    async def _of(self, args: dict[str, object]) -> object:
        node = check_node(args.get("node"))
        wish = wish_of({**args, "service": "any"})
        return await self._finder.services_of(node, wish.timeout_s, wish.retries)

    async def _list(self, args: dict[str, object]) -> object:
        group = check_group(args["group"]) if args.get("group") else ""
        registry = self._keeper.registry
        return [registry.info(service.name) for service in registry.in_group(group)]

    async def _has(self, args: dict[str, object]) -> object:
        return await self._keeper.find(check_name(args.get("service"))) is not None

    async def _info(self, args: dict[str, object]) -> object:
        name = check_name(args.get("service"))
        await self._keeper.find(name)
        return self._keeper.registry.info(name)

    async def _publish(self, args: dict[str, object]) -> object:
        registry = self._keeper.registry
        service_id = check_id(args.get("service"))
        params = check_params(args.get("params") or {})
        groups = check_groups(args.get("groups") or [], self._joined)
        is_permanent = check_flag("permanent", args.get("permanent", False))
        is_root = check_flag("root", args.get("root", False))
        user = own_user()
        if is_root and os.geteuid() != 0:
            raise BadService(
                f"this node runs as {user.name}, and only root publishes a root service: leave out root for"
                f" the service {user.name}:{service_id}, or put a file into {self._system} as root"
            )
        made = await self._keeper.change(
            lambda: registry.publish(service_id, params, groups, is_permanent, None if is_root else user)
        )
        return {"name": made.name, "file": made.path}

    async def _hold(self, args: dict[str, object]) -> object:
        name, pid = check_id(args.get("service")), args.get("pid")
        if type(pid) is not int or not 0 < pid < 2**31:
            raise BadService(f"pid is the id of a process, not {shown(pid)}")
        await self._keeper.hold(name, check_params(args.get("params") or {}), pid)
        return {"name": name}

    async def _unpublish(self, args: dict[str, object]) -> object:
        registry, name = self._keeper.registry, check_name(args.get("service"))
        groups = check_groups(args.get("groups") or [], self._joined)
        delete_file = check_flag("delete_file", args.get("delete_file", False))
        await self._keeper.change(lambda: registry.unpublish(name, groups, delete_file))
        return {"name": name}

    async def _set_permanent(self, args: dict[str, object]) -> object:
        registry, name = self._keeper.registry, check_name(args.get("service"))
        is_permanent = check_flag("permanent", args.get("permanent", True))
        await self._keeper.change(lambda: registry.set_permanent(name, is_permanent))
        return {"name": name, "permanent": is_permanent}

    async def _reload(self, _args: dict[str, object]) -> object:
        registry = self._keeper.registry
        await self._keeper.change(registry.reload)
        return {"published": len(registry.services), "skipped": registry.skipped()}
