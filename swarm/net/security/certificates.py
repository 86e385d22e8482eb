"""Certificates of a mesh: one authority derived from the secret, one leaf for each node and client.

Everything in them is fixed or follows from the keys, so the same keys always give the same bytes: each
holder of the secret makes the authority's certificate by itself. They are valid from 1970 to 2999,
because boards without a battery start with a clock that is decades wrong.

A leaf says what its holder is by one URI, ``swarm://node/<id>`` or ``swarm://client/<id>``; the id is
the hash of the leaf's own key. Only nodes' leaves may be used by a TLS server.

Since the form is fixed, it is written out here, and a peer's certificate is compared with it instead of
being parsed. That keeps cryptography's x509 modules, 3 MiB, out of every node; a test checks that they make
the same bytes. Signatures are made by cryptography and checked by TLS.
"""

from __future__ import annotations

from hashlib import blake2b, sha1
from typing import Final

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from swarm.core.errors import RemoteProtocolError
from swarm.core.ids import short
from swarm.net.security.identity import node_id_of, public_bytes

ROLE_NODE: Final = "node"
ROLE_CLIENT: Final = "client"
ROLES: Final = (ROLE_NODE, ROLE_CLIENT)
SIGNATURE_SIZE: Final = 64

_KEY_SIZE: Final = 32
_KEY_NAME_SIZE: Final = 20
_AUTHORITY_SERIAL: Final = 1

# DER (X.690) of the structures in RFC 5280 and RFC 8410: tags, then parts that never vary.
_INTEGER, _OCTETS, _TEXT, _UTC_TIME, _LONG_TIME, _SEQUENCE, _SET = 0x02, 0x04, 0x0C, 0x17, 0x18, 0x30, 0x31
_KEY_NAME, _URI, _EXTENSIONS = 0x80, 0x86, 0xA3
_VERSION_3: Final = bytes.fromhex("a003 020102")
_ED25519: Final = bytes.fromhex("3005 06032b6570")
_BEFORE_KEY: Final = bytes.fromhex("302a") + _ED25519 + bytes.fromhex("032100")
_BEFORE_SIGNATURE: Final = _ED25519 + bytes.fromhex("034100")
_COMMON_NAME: Final = bytes.fromhex("0603550403")
_SUBJECT_KEY: Final = bytes.fromhex("0603551d0e")
_ALTERNATIVE_NAME: Final = bytes.fromhex("0603551d11")
_AUTHORITY_KEY: Final = bytes.fromhex("0603551d23")
_PURPOSES: Final = bytes.fromhex("0603551d25")
_TLS_SERVER: Final = bytes.fromhex("06082b06010505070301")
_TLS_CLIENT: Final = bytes.fromhex("06082b06010505070302")
# Critical extensions: basic constraints, and key usage.
_IS_AUTHORITY_OF_LEAVES: Final = bytes.fromhex("3012 0603551d13 0101ff 0408 3006 0101ff 020100")
_IS_NO_AUTHORITY: Final = bytes.fromhex("300c 0603551d13 0101ff 0402 3000")
_SIGNS_CERTIFICATES: Final = bytes.fromhex("300e 0603551d0f 0101ff 0404 03020204")
_SIGNS_HANDSHAKES: Final = bytes.fromhex("300e 0603551d0f 0101ff 0404 03020780")


def make_authority(authority_key: Ed25519PrivateKey) -> bytes:
    """Return the certificate of the mesh's authority (DER)."""
    content = _authority(public_bytes(authority_key.public_key()))
    return _signed(content, authority_key.sign(content))


def make_leaf(authority_key: Ed25519PrivateKey, public_key: Ed25519PublicKey, role: str) -> bytes:
    """Return the certificate (DER) that makes the holder of `public_key` a node or client of the mesh.

    Args:
        authority_key: the mesh's authority.
        public_key: key of the node or client.
        role: `ROLE_NODE` or `ROLE_CLIENT`.
    """
    content = _leaf(_key_name(public_bytes(authority_key.public_key())), public_bytes(public_key), role)
    return _signed(content, authority_key.sign(content))


def signature_of(certificate: bytes) -> bytes:
    """Return the signature, the last 64 bytes, of a certificate made here."""
    return certificate[-SIGNATURE_SIZE:]


def public_key_of(certificate: bytes) -> bytes:
    """Return the 32 raw bytes of the key in a certificate made here (DER)."""
    return certificate.partition(_BEFORE_KEY)[2][:_KEY_SIZE]


def rebuild_authority(public_key: bytes, signature: bytes) -> bytes:
    """Return the authority's certificate from its raw public key and its signature.

    All else in it is fixed, so an invitation needs to carry only these 96 bytes.
    """
    return _signed(_authority(public_key), signature)


def rebuild_leaf(authority_key: bytes, public_key: bytes, role: str, signature: bytes) -> bytes:
    """Return a leaf certificate from the raw public keys, the role and the authority's signature."""
    return _signed(_leaf(_key_name(authority_key), public_key, role), signature)


def identity_in_untrusted(certificate: bytes) -> tuple[str, bytes]:
    """Return (role, id) named by a certificate (DER) whose signature TLS has checked.

    Raises:
        RemoteProtocolError: it is not, byte for byte, the leaf of a node or client with its key.
    """
    key = public_key_of(certificate)
    authority_name = certificate[: -len(_BEFORE_SIGNATURE) - SIGNATURE_SIZE][-_KEY_NAME_SIZE:]
    if (len(key), len(authority_name)) == (_KEY_SIZE, _KEY_NAME_SIZE):
        for role in ROLES:
            if certificate == _signed(_leaf(authority_name, key, role), signature_of(certificate)):
                return role, node_id_of(key)
    raise RemoteProtocolError("a certificate names no node or client, or its id is not the hash of its key")


def _authority(key: bytes) -> bytes:
    own_name = _extension(_SUBJECT_KEY, _der(_OCTETS, _key_name(key)))
    return _content(_AUTHORITY_SERIAL, "mesh", key, _IS_AUTHORITY_OF_LEAVES, _SIGNS_CERTIFICATES, own_name)


def _leaf(authority_name: bytes, key: bytes, role: str) -> bytes:
    assert role in ROLES, f"no such role: {role}"
    identity = node_id_of(key)
    return _content(
        int.from_bytes(blake2b(role.encode() + identity, digest_size=15).digest(), "big") + 2,
        role,
        key,
        _IS_NO_AUTHORITY,
        _SIGNS_HANDSHAKES,
        _extension(_PURPOSES, _der(_SEQUENCE, _TLS_CLIENT, _TLS_SERVER if role == ROLE_NODE else b"")),
        _extension(
            _ALTERNATIVE_NAME, _der(_SEQUENCE, _der(_URI, f"swarm://{role}/{short(identity)}".encode()))
        ),
        _extension(_SUBJECT_KEY, _der(_OCTETS, _key_name(key))),
        _extension(_AUTHORITY_KEY, _der(_SEQUENCE, _der(_KEY_NAME, authority_name))),
    )


def _content(serial: int, holder: str, key: bytes, *extensions: bytes) -> bytes:
    """Return the part of a certificate that is signed."""
    return _der(
        _SEQUENCE,
        _VERSION_3,
        _der(_INTEGER, serial.to_bytes(serial.bit_length() // 8 + 1, "big")),
        _ED25519,
        _name("mesh"),
        _der(_SEQUENCE, _der(_UTC_TIME, b"700101000000Z"), _der(_LONG_TIME, b"29991231235959Z")),
        _name(holder),
        _BEFORE_KEY + key,
        _der(_EXTENSIONS, _der(_SEQUENCE, *extensions)),
    )


def _signed(content: bytes, signature: bytes) -> bytes:
    return _der(_SEQUENCE, content, _BEFORE_SIGNATURE, signature)


def _name(holder: str) -> bytes:
    return _der(_SEQUENCE, _der(_SET, _der(_SEQUENCE, _COMMON_NAME, _der(_TEXT, f"swarm {holder}".encode()))))


def _key_name(key: bytes) -> bytes:
    """Return the key identifier of RFC 5280, by which TLS finds an issuer; nothing is trusted for it."""
    return sha1(key, usedforsecurity=False).digest()


def _extension(kind: bytes, value: bytes) -> bytes:
    return _der(_SEQUENCE, kind, _der(_OCTETS, value))


def _der(tag: int, *parts: bytes) -> bytes:
    value = b"".join(parts)
    if len(value) < 0x80:
        return bytes([tag, len(value)]) + value
    size = len(value).to_bytes((len(value).bit_length() + 7) // 8, "big")
    return bytes([tag, 0x80 + len(size)]) + size + value
