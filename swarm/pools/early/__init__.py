"""Lets the nodes prepare while this computer does. No answer of a program depends on it."""
