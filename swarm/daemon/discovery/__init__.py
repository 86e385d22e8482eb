"""Finding peers, pairing and key distribution."""
