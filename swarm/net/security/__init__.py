"""Identities, keys, certificates, invitations and pairing."""
