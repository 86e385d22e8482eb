"""Functions, values and directories as bytes, across Python versions."""
