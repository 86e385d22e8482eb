"""The state of a program besides its code: settings, loggers, random generators and shared variables.

Pools and tasks both use it, to give a node that state and to notice what calls do to it.
"""
