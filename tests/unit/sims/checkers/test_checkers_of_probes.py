"""D4: a probe that nobody answers ends with an accusation, and a number names one probe."""

from __future__ import annotations

import pytest

from sims.checkers.base import Violation
from sims.checkers.probes import ProbeChecker
from sims.cluster import Cluster
from sims.mesh.observer import PACKET
from swarm.core.effects import Notify
from swarm.core.ids import short
from tests.unit.sims.checker_samples import LOW, frame, mesh, packet

PING, ACK, PING_REQ = 2, 3, 4
DUE_S = 5.0 + 3 * 0.2 + 0.25
"""Who asked helpers after 0.2 s has ended its probe by then."""


def asking() -> tuple[Cluster, ProbeChecker]:
    """The first host waits for the third since 5.0 s, and asks the second one at 5.2 s."""
    cluster, truth = mesh()
    checker = ProbeChecker(truth)
    host, target = cluster.hosts[0], cluster.hosts[2].node_id
    checker.on_performed(host, packet(PING, LOW, [7, target, b"", []]), 5.0)
    checker.on_performed(host, packet(PING_REQ, LOW, [7, target, "10.0.0.3", 7117, []]), 5.2)
    return cluster, checker


def accusation(cluster: Cluster, event: str) -> Notify:
    return Notify(event, {"member": short(cluster.hosts[2].node_id), "incarnation": 1})


def test_who_hears_nothing_accuses() -> None:
    _, checker = asking()
    checker.look(DUE_S - 0.01)
    with pytest.raises(Violation, match=r"D4: .*hears nothing, and does not accuse it"):
        checker.look(DUE_S + 0.01)


def test_an_answer_to_another_probe_is_none() -> None:
    cluster, checker = asking()
    checker.on_input(cluster.hosts[0], PACKET, 1, frame(ACK, LOW, [6, b"", []]), 5.3)
    with pytest.raises(Violation, match="D4"):
        checker.look(DUE_S + 0.01)


def test_an_answer_to_this_probe_ends_it() -> None:
    cluster, checker = asking()
    checker.on_input(cluster.hosts[0], PACKET, 1, frame(ACK, LOW, [7, b"", []]), 5.3)
    checker.look(DUE_S + 0.01)


def test_an_answer_that_came_in_the_turn_in_which_helpers_were_asked() -> None:
    cluster, truth = mesh()
    checker = ProbeChecker(truth)
    host, target = cluster.hosts[0], cluster.hosts[2].node_id
    checker.on_performed(host, packet(PING, LOW, [7, target, b"", []]), 5.0)
    checker.on_input(host, PACKET, 1, frame(ACK, LOW, [7, b"", []]), 5.2)
    checker.on_performed(host, packet(PING_REQ, LOW, [7, target, "10.0.0.3", 7117, []]), 5.2)
    checker.look(DUE_S + 0.01)


@pytest.mark.parametrize("event", ["member_suspect", "member_dead", "member_left"])
def test_an_accusation_ends_it(event: str) -> None:
    cluster, checker = asking()
    checker.on_performed(cluster.hosts[0], accusation(cluster, event), 5.3)
    checker.look(DUE_S + 0.01)


def test_whatever_comes_from_the_member_itself_shows_that_it_is_there() -> None:
    cluster, checker = asking()
    checker.on_input(cluster.hosts[0], PACKET, 2, frame(PING, LOW, [1, b"", b"", []]), 5.3)
    checker.look(DUE_S + 0.01)


def test_a_node_that_was_troubled_meanwhile_owes_nothing() -> None:
    _, checker = asking()
    checker.truth.troubled_at[0] = 5.1
    checker.look(DUE_S + 0.01)


def test_a_number_names_one_probe() -> None:
    cluster, checker = asking()
    with pytest.raises(Violation, match=r"D4: .*two members under the number 7"):
        checker.on_performed(cluster.hosts[0], packet(PING, LOW, [7, b"m" * 16, b"", []]), 6.0)
