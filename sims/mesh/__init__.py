"""The parts of a simulated mesh: hosts, clocks, disks, streams and the event loop."""
