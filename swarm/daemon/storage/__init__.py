"""What a node keeps on disk: the journal and the object store."""
