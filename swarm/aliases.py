"""Module paths of earlier releases, which programs import and which stored pickles name."""

from __future__ import annotations

import importlib
import sys
from importlib.machinery import ModuleSpec

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import CodeType, ModuleType
    from typing import Final

MOVED: Final = {
    "sims.comparing": "sims.runs.comparing",
    "sims.lab.cases": "sims.lab.scheduling.cases",
    "sims.lab.detection": "sims.lab.swim.detection",
    "sims.lab.dynamic": "sims.lab.scheduling.dynamic",
    "sims.lab.gossip": "sims.lab.swim.gossip",
    "sims.lab.gossip_cases": "sims.lab.swim.gossip_cases",
    "sims.lab.growth": "sims.lab.swim.growth",
    "sims.lab.heft_paper": "sims.lab.scheduling.heft_paper",
    "sims.lab.ideal": "sims.lab.scheduling.ideal",
    "sims.lab.membership": "sims.lab.swim.membership",
    "sims.lab.mesh": "sims.lab.scheduling.mesh",
    "sims.lab.papers": "sims.lab.swim.papers",
    "sims.lab.placement": "sims.lab.scheduling.placement",
    "sims.lab.policies": "sims.lab.scheduling.policies",
    "sims.lab.policy": "sims.lab.scheduling.policy",
    "sims.lab.problem": "sims.lab.scheduling.problem",
    "sims.lab.static": "sims.lab.scheduling.static",
    "sims.lab.swarm_policy": "sims.lab.scheduling.swarm_policy",
    "sims.lab.timeline": "sims.lab.scheduling.timeline",
    "sims.lab.transfer": "sims.lab.scheduling.transfer",
    "sims.outcome": "sims.runs.outcome",
    "sims.output": "sims.runs.output",
    "sims.replaying": "sims.runs.replaying",
    "sims.running": "sims.runs.running",
    "sims.settings": "sims.mesh.settings",
    "sims.sweeping": "sims.runs.sweeping",
    "sims.trace": "sims.mesh.trace",
    "swarm.cli.jobs.failed_files": "swarm.cli.jobs.unfinished.failed",
    "swarm.cli.jobs.job_results": "swarm.client.management.results",
    "swarm.cli.jobs.result_files": "swarm.client.management.result_files",
    "swarm.client.connection.couriers": "swarm.client.connection.loans",
    "swarm.client.futures": "swarm.client.jobs.futures",
    "swarm.client.jobs.builder": "swarm.client.jobs.building.builder",
    "swarm.client.jobs.data_cache": "swarm.client.jobs.building.data_cache",
    "swarm.client.jobs.groups": "swarm.client.jobs.building.groups",
    "swarm.client.jobs.nested_tasks": "swarm.client.jobs.building.nested_tasks",
    "swarm.client.jobs.range_sizes": "swarm.client.jobs.maps.range_sizes",
    "swarm.client.jobs.ranges": "swarm.client.jobs.maps.ranges",
    "swarm.client.jobs.stall_notice": "swarm.client.jobs.notices.stall_notice",
    "swarm.client.jobs.unretrieved": "swarm.client.jobs.notices.unretrieved",
    "swarm.client.options": "swarm.client.specs.options",
    "swarm.client.own_calls": "swarm.client.specs.external_calls",
    "swarm.compat.marcopolo": "swarm.registry.marcopolo",
    "swarm.compat.multiprocessing.executor": "swarm.pools.executor",
    "swarm.compat.multiprocessing.pool": "swarm.pools.pool",
    "swarm.compat.rain.__main__": "swarm.cli.rain.__main__",
    "swarm.compat.rain.cluster.cli": "swarm.cli.rain.command",
    "swarm.compat.rain.cluster.events_api": "swarm.cli.rain.events_api",
    "swarm.compat.rain.cluster.nodes": "swarm.cli.rain.nodes",
    "swarm.compat.rain.cluster.registry": "swarm.home.rain_registry",
    "swarm.compat.rain.cluster.start": "swarm.cli.rain.start",
    "swarm.daemon.key_service": "swarm.daemon.discovery.key_service",
    "swarm.dashboard": "swarm.cli.dashboard",
    "swarm.doctor": "swarm.cli.doctor",
    "swarm.exec.bare_classes": "swarm.serialization.bare_classes",
    "swarm.exec.buffers": "swarm.serialization.buffers",
    "swarm.exec.by_value": "swarm.serialization.by_value",
    "swarm.exec.class_fields": "swarm.serialization.class_fields",
    "swarm.exec.core": "swarm.exec.worker.core",
    "swarm.exec.directories": "swarm.serialization.folders.directories",
    "swarm.exec.environments": "swarm.exec.runtime.environments",
    "swarm.exec.instances": "swarm.serialization.instances",
    "swarm.exec.labels": "swarm.serialization.labels",
    "swarm.exec.leftovers": "swarm.exec.runtime.checks.leak_check",
    "swarm.exec.overlooked": "swarm.serialization.hidden_globals",
    "swarm.exec.reckoning": "swarm.exec.runtime.checks.usage_check",
    "swarm.exec.runtime.env_cache": "swarm.exec.runtime.packages.env_cache",
    "swarm.exec.runtime.files": "swarm.exec.runtime.data.files",
    "swarm.exec.runtime.group_inputs": "swarm.exec.runtime.data.group_inputs",
    "swarm.exec.runtime.indexed_output": "swarm.exec.runtime.data.indexed_output",
    "swarm.exec.runtime.leak_check": "swarm.exec.runtime.checks.leak_check",
    "swarm.exec.runtime.task_data": "swarm.exec.runtime.data.task_data",
    "swarm.exec.runtime.usage_check": "swarm.exec.runtime.checks.usage_check",
    "swarm.exec.runtime.verification": "swarm.exec.runtime.checks.verification",
    "swarm.exec.serialize": "swarm.serialization.serialize",
    "swarm.exec.sources": "swarm.serialization.source.sources",
    "swarm.exec.staging": "swarm.exec.runtime.staging",
    "swarm.exec.stand_ins": "swarm.serialization.stand_ins",
    "swarm.exec.telling": "swarm.exec.runtime.progress_reporting",
    "swarm.exec.this_task": "swarm.exec.runtime.this_task",
    "swarm.exec.unfinished": "swarm.serialization.deferred_state",
    "swarm.formats.ignore_files": "swarm.trees.ignore_files",
    "swarm.gossip.suspicion": "swarm.gossip.table.suspicion",
    "swarm.keyring": "swarm.gossip.keyring",
    "swarm.marcopolo": "swarm.registry.marcopolo",
    "swarm.net.blocks": "swarm.net.transfer.blocks",
    "swarm.ninep": "swarm.cli.ninep",
    "swarm.node_stream": "swarm.node.leader_stream",
    "swarm.objects": "swarm.exec.objects",
    "swarm.policy": "swarm.daemon.policy",
    "swarm.scheduler.custody": "swarm.scheduler.replication.record_replicas",
    "swarm.scheduler.giving_up": "swarm.scheduler.records.replica_eviction",
    "swarm.scheduler.graph_import": "swarm.client.jobs.graph_import",
    "swarm.scheduler.lost_clients": "swarm.scheduler.leader.lost_clients",
    "swarm.scheduler.node_deaths": "swarm.scheduler.placement.node_deaths",
    "swarm.scheduler.outdated": "swarm.scheduler.jobs.invalidation",
    "swarm.scheduler.quarantine": "swarm.scheduler.placement.quarantine",
    "swarm.scheduler.safekeeping": "swarm.scheduler.replication.result_durability",
    "swarm.scheduler.task_intents": "swarm.scheduler.leader.task_intents",
    "swarm.serialization.archives": "swarm.serialization.folders.archives",
    "swarm.serialization.directories": "swarm.serialization.folders.directories",
    "swarm.serialization.fingerprint": "swarm.serialization.caching.fingerprint",
    "swarm.serialization.local_modules": "swarm.serialization.modules.local_modules",
    "swarm.serialization.package_versions": "swarm.serialization.modules.package_versions",
    "swarm.serialization.sources": "swarm.serialization.source.sources",
    "swarm.serialization.witness": "swarm.serialization.caching.witness",
    "swarm.views": "swarm.client.views",
}
"""Where each module is now; a package stands for the modules in it. A released path is never taken out."""


def moved_to(name: str) -> str | None:
    """Return the present name of a module that has moved, None for any other."""
    package, _, module = name.rpartition(".")
    return MOVED.get(name) or (f"{MOVED[package]}.{module}" if package in MOVED else None)


class AliasFinder:
    """The finder and loader of the paths in `MOVED`: an old path gives the very module of the new one."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """Return a spec for an old path, None for any other."""
        return ModuleSpec(name, self, origin=name) if moved_to(name) else None  # type: ignore[arg-type]  # importlib.abc is slow to load

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python make the placeholder that `exec_module` replaces."""

    def exec_module(self, module: ModuleType) -> None:
        """Put the moved module in the placeholder's place."""
        sys.modules[module.__name__] = importlib.import_module(str(moved_to(module.__name__)))

    def get_code(self, name: str) -> CodeType:
        """Return what ``python -m`` runs for an old path."""
        return compile(f"import runpy; runpy.run_module({moved_to(name)!r}, run_name=__name__)", name, "exec")
