"""Deciding which finished work of an earlier job or attempt still counts."""
