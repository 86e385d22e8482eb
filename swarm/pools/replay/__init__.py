"""Gives a submitted script that starts again the calls that its pools had finished; see decision 13."""
