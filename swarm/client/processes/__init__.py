"""Long-lived processes, the channels between them, and actors."""
