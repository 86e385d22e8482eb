"""A folder for `PYTHONPATH`, whose `sitecustomize` lets `multiprocessing` do without Unix sockets."""
