"""Rain's client API, command and executor protocol on a mesh; see docs/guide/other-systems.md.

Programs import it as ``rain``: the package in `swarm.compat.rain.toplevel` is installed under that name.
"""
