"""What the planner works on: nodes, tasks and objects, reduced to their estimates. Times count from now.

The attributes named as *working state* belong to the schedule that is being made and start anew with each.
"""

from __future__ import annotations

from typing import Final, final

from swarm.scheduler.placement.planning.timelines import Cores


@final
class Host:
    """A node.

    Attributes:
        number: its position in the model.
        slots: cores for tasks; 0 for a node that only holds objects.
        speed: durations are divided by it.
        up_bytes_s, down_bytes_s: rates of its link.
        reluctance: share of a task's run time that counts against it beyond that time (battery).
        loss_rate: how often it is expected to be lost, per second.
        busy: (until when, cores) of what it has been given.
        sending_s, receiving_s: until when transfers under way take its link.
        cores, up_s, down_s, work_s: working state; what is booked on its cores, and until when on its link.
        tried_for, held_bytes, there_s, charges_s, copy_s, bound_s, sent_s: working state while the work
            of that number is given a node.
    """

    def __init__(
        self, number: int, slots: float, speed: float, up_bytes_s: float, down_bytes_s: float
    ) -> None:
        self.number: Final = number
        self.slots: Final = slots
        self.speed: Final = speed
        self.up_bytes_s: Final = up_bytes_s
        self.down_bytes_s: Final = down_bytes_s
        self.reluctance, self.loss_rate = 0.0, 0.0
        self.busy: Final[list[tuple[float, float]]] = []
        self.sending_s, self.receiving_s = 0.0, 0.0
        self.cores, self.up_s, self.down_s = Cores(slots), 0.0, 0.0
        self.work_s, self.tried_for = 0.0, -1
        self.held_bytes, self.there_s, self.charges_s = 0.0, 0.0, 0.0
        self.bound_s, self.sent_s = 0.0, 0.0
        self.copy_s = 0.0

    def reset(self) -> None:
        """Forget all that was planned."""
        self.cores, self.up_s, self.down_s = Cores(self.slots), self.sending_s, self.receiving_s
        self.work_s, self.tried_for = 0.0, -1
        for until_s, width in self.busy:
            self.cores.book(0.0, until_s, width)
            self.work_s += until_s * width


@final
class Item:
    """An object that is large enough for its transfer to count.

    Attributes:
        size_bytes: measured or expected, divided by `uses`.
        uses: how many rounds of tasks share the cost of a copy.
        origin: the node that has it or is making it, None while its task is to be planned.
        copies: number of a node -> from when it has it, without any planned transfer.
        users, users_s: the planned tasks that need it, and the sum of their durations.
        is_shared: whether several tasks of the job take it, planned or not.
        source, made_s, arrivals: working state; who sends it, from when, and `copies` with planned ones.
    """

    def __init__(self, size_bytes: float, origin: Host | None, made_s: float, uses: int = 1) -> None:
        self.size_bytes: Final = size_bytes / uses
        self.uses: Final = uses
        self.origin: Final = origin
        self.copies: Final[dict[int, float]] = {} if origin is None else {origin.number: made_s}
        self.users: Final[list[Work]] = []
        self.users_s = 0.0
        self.is_shared = False
        self.source = origin
        self.made_s = made_s
        self.arrivals = self.copies


@final
class Work:
    """A task to be planned.

    Attributes:
        number: its position in the model, behind all that it needs.
        task: its index in the job.
        duration_s: on a node of speed 1.
        widths: cores that it takes, by node; 0 where it cannot run.
        ready_s: when the running tasks that it needs end.
        tail_s: the longest path behind it through tasks that are not in the model.
        is_urged: whether it continues a chain.
        output_bytes: what tasks that are not in the model need of it.
        parents, children, inputs, outputs: its edges in the model.
        rank_s, host, start_s, end_s, anchor, anchor_bytes: working state; `anchor` has its largest input.
    """

    def __init__(self, number: int, task: int, duration_s: float, widths: list[float]) -> None:
        self.number: Final = number
        self.task: Final = task
        self.duration_s: Final = duration_s
        self.widths: Final = widths
        self.ready_s, self.tail_s, self.output_bytes = 0.0, 0.0, 0.0
        self.is_urged = False
        self.parents: Final[list[Work]] = []
        self.children: Final[list[Work]] = []
        self.inputs: Final[list[Item]] = []
        self.outputs: Final[list[Item]] = []
        self.rank_s, self.start_s, self.end_s = 0.0, 0.0, 0.0
        self.host, self.anchor = -1, -1
        self.anchor_bytes = 0.0


@final
class Model:
    """The next tasks of a job on the present mesh.

    Attributes:
        is_whole: whether it has all tasks of the job that are still to be given out.
        is_shared: whether all links are one channel, which carries one transfer after another.
        edge_count: of all works together.
        copy_byte_s: see `SchedulerConfig`.
        doubt: share by which run times may be off. That hurts most on a slow node, so this share of a task's
            run time is added to its end.
    """

    def __init__(self) -> None:
        self.hosts: Final[list[Host]] = []
        self.works: Final[list[Work]] = []
        self.items: Final[list[Item]] = []
        self.is_whole, self.is_shared = True, False
        self.edge_count = 0
        self.copy_byte_s = 0.0
        self.doubt = 0.0

    def discard(self) -> None:
        """Cut its cycles of references, which a daemon's collector would leave in memory for long."""
        for work in self.works:
            work.parents.clear()
            work.children.clear()
        for item in self.items:
            item.users.clear()
