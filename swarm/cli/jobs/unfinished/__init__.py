"""Saving the files of scripts and commands that still run, have failed or were stopped."""
