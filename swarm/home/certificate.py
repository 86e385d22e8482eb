"""Self-signed certificates, for those that cannot check the mesh's own: browsers, and the install line."""

from __future__ import annotations

import contextlib
import ipaddress
import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from swarm.core.errors import ConfigError
from swarm.home.directory import write_private

VALID: Final = timedelta(days=390)
"""Browsers refuse certificates that are valid for more than 398 days."""
RENEW_BEFORE: Final = timedelta(days=30)


def keep_certificate(path: Path, names: list[str]) -> None:
    """See that a file has a key and a self-signed certificate for these host names and addresses.

    One that still fits stays, so that a browser asks about it only once.

    Raises:
        StorageError: the file cannot be written.
    """
    wanted = [_general_name(name) for name in names if name.isascii()]
    now = datetime.now(UTC)
    with contextlib.suppress(OSError, ValueError, x509.ExtensionNotFound):
        kept = x509.load_pem_x509_certificate(path.read_bytes())
        covered = list(kept.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
        age = now - datetime.fromtimestamp(path.stat().st_mtime, UTC)
        if all([name in covered for name in wanted]) and abs(age) < VALID - RENEW_BEFORE:
            return
    key = ec.generate_private_key(ec.SECP256R1())
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "swarm")])
    certificate = (
        x509.CertificateBuilder(subject, subject, key.public_key(), x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + VALID)
        .add_extension(x509.SubjectAlternativeName(wanted), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pem = serialization.Encoding.PEM
    secret = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    write_private(path, (certificate.public_bytes(pem) + secret).decode())


def _general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def server_context(certificate: Path, key: Path | None) -> tuple[ssl.SSLContext, str]:
    """Return the TLS settings for PEM files, and the certificate's SHA-256 fingerprint as browsers show it.

    Raises:
        ConfigError: the files are no certificate with its key.
    """
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    try:
        context.load_cert_chain(certificate, key, password="")  # never ask for one
        digest = x509.load_pem_x509_certificate(certificate.read_bytes()).fingerprint(hashes.SHA256())
    except (OSError, ValueError):
        raise ConfigError(
            f"{certificate} is no PEM certificate that matches an unencrypted key in {key or 'that file'};"
            " give both with --cert and --key"
        ) from None
    return context, digest.hex(":").upper()
