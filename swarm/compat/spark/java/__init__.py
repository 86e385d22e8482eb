"""Python objects that stand in for those of Spark's JVM, on the client."""
