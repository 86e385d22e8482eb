"""The decisions of a pool, as a pure state machine."""
