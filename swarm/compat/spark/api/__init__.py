"""Replacements for the methods of pyspark that would exchange data with the JVM, on the client."""
