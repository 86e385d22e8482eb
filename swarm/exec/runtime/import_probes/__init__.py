"""A folder for `PYTHONPATH`, whose `sitecustomize` tells the tracer when a package is being imported."""
