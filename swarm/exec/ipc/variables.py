"""Variables in which the daemon tells its executors what is not in their orders."""

from __future__ import annotations

from typing import Final

CHECKPOINT_VARIABLE: Final = "SWARM_CHECKPOINT"
"""Among the variables of a program: the path of its checkpoint file, which the node saves and restores."""

SLOT_MARK: Final = "\0slot\0"
"""In the words of a program: stands for its slot number. No real argument can contain a NUL."""

NODE_VARIABLE: Final = "SWARM_NODE"
"""In the environment of every task: the name of the node that runs it, as `swarm nodes` shows it."""

NODE_ID_VARIABLE: Final = "SWARM_NODE_ID"
"""In the environment of every task: the id of that node, as `swarm nodes --json` shows it."""

ALLOW_MISSING_VARIABLE: Final = "SWARM_ALLOW_MISSING"
"""On the client: "1" if the user accepts work that has done without its files and programs."""

ATTEMPT_VARIABLE: Final = "SWARM_SCRIPT_ATTEMPT"
"""In the environment of a submitted script: the number of its attempt."""

TRAITS_VARIABLE: Final = "SWARM_NODE_TRAITS"
"""JSON: the node's tags, and its amounts by name, by which a program's variant is chosen."""

TRUSTED_KEYS_VARIABLE: Final = "SWARM_NODE_TRUSTS"
"""The public keys whose work executors run, with spaces between; "" for any work."""

SIGNING_KEY_VARIABLE: Final = "SWARM_SIGNING_KEY"
"""The file of the key with which a client signs, in place of that of its home; "" for none."""

PRIORITY_VARIABLE: Final = "SWARM_EXECUTOR_PRIORITY"
"""``normal`` leaves executors their priority, for machines that do nothing else and for tests on busy ones:
at idle priority they stand still while others use every core."""

HASH_SEED_VARIABLE: Final = "SWARM_HASH_SEED"
"""The PYTHONHASHSEED of a node's tasks, if that is not to be 0."""

POOL_VARIABLE: Final = "SWARM_POOL"
"""In the environment of a pool's batches: tells apart those that must not share an executor."""

PROGRAM_VARIABLE: Final = "SWARM_PROGRAM"
"""In the environment of a program's functions: keeps them from what another has left in an executor."""

NO_WORKSPACE_VARIABLE: Final = "SWARM_NO_WORKSPACE"
"""Marks the environment of calls that are to do without the workspace of their session."""
IN_PLACE_VARIABLE: Final = "SWARM_IN_PLACE"
"""Set for a script whose files are to be saved in place: a task of it fails rather than lose a file."""
IN_PROCESS_VARIABLE: Final = "SWARM_IN_PROCESS"
"""With "1", `swarm.connect` runs graphs in the script's own process."""
RECORDS_VARIABLE: Final = "SWARM_RECORDS"
"""In the environment of a submitted script's graph, whose functions then leave records: a digest of its
packages, its job, so that no other shares their executors, and the name of its file; with spaces between."""

PASSES_FILES_VARIABLE: Final = "SWARM_PASSES_FILES"
"""Not empty in a graph whose tasks return what they write as layers (`swarm.wire.step_outputs`)."""

FANS_OUT_VARIABLE: Final = "SWARM_FANS_OUT"
"""The name of a generator task whose items make a fan-out. It is stopped at the limit of that."""

UNCHECKED_VARIABLE: Final = "SWARM_UNCHECKED"
"""Is set for a script under ``--unchecked``: its graphs need no trace."""

CUDA_VARIABLE: Final = "CUDA_VISIBLE_DEVICES"

STORE_MAX_VARIABLE: Final = "SWARM_STORE_BYTES_MAX"

FREE_MIN_VARIABLE: Final = "SWARM_FREE_BYTES_MIN"

FOLDERS_VARIABLE: Final = "SWARM_FOLDERS"
"""In the environment of every task: where the lasting folders of submitters are."""


GUESTS_VARIABLE: Final = "SWARM_GUESTS"
"""The home for functions that are clients of the mesh; from the daemon to its fork server only."""

COMMANDS_VARIABLE: Final = "SWARM_OWN_EXECUTORS"
"""The commands of the node's own executors by name, as JSON; from the daemon to its fork server only."""
AS_SUBMITTED_VARIABLE: Final = "SWARM_FILES_AS_SUBMITTED"
"""In an environment whose calls do not ask for what earlier calls wrote, although they have inputs."""

SESSION_MARK: Final = "/dev/null/session"
"""The thread that connects a script to its mesh tests this path. A script that starts again finds the tasks
of its earlier attempts, so the tracer takes those connections for no effect."""
TASK_SESSION_MARK: Final = "/dev/null/task-session"
"""Likewise for a function. Its connections are effects, but its record has what it has done through them."""
IGNORE_READS_MARK: Final = "/dev/null/ignore-reads"
"""A thread tests this path before it plans a function's graph, or saves all its files whatever is in their
places. From then on, the function's record has only the changes of that thread."""
RECORD_READS_MARK: Final = "/dev/null/record-reads"
"""Ends that."""
