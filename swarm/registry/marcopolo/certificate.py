"""A TLS certificate for the local port, made at each start: no install shares a key with another."""

from __future__ import annotations

import ssl

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

from swarm.net.security.certificates import everlasting
from swarm.net.security.keys import load_chain


def local_context() -> ssl.SSLContext:
    """Return a server's TLS settings with a new self-signed certificate. Blocks for some milliseconds.

    The key is of a kind that old clients know.
    """
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "localhost")])
    certificate = everlasting(name, name, key.public_key(), x509.random_serial_number()).sign(
        key, hashes.SHA256()
    )
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    load_chain(context, private + certificate.public_bytes(Encoding.PEM))
    return context
