"""Template processes, which import packages once for all the executors of a node.

An executor that is about to load its first call asks the fork server for a template with the same modules and
settings (`handover`). The server finds or starts one (`registry`), and a fork of it takes over the executor's
descriptors and begins the task again (`executor_template`). No code of the user's program has run until then.

The template imports under observation (`import_checks`, `import_tracer`), and ends at the first thing that
would have been different in the executor. It then starts again with only the modules before that one.
Whatever else goes wrong, the executor is still there, and imports for itself.

Submitted scripts have a template with the same checks (`script_template`), which their executor keeps.
"""
