"""Experiments with membership and failure detection (SWIM and Lifeguard)."""
