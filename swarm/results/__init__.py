"""Saves the files of finished work among the user's own, as a transaction. Start at `saver`."""
