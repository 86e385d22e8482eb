"""Reading public keys, and adding them to ``authorized_keys``."""

from __future__ import annotations

import stat

import pytest

from swarm.core.errors import ConfigError
from swarm.deploy.ssh_keys import authorize, find_identity, key_in, read_keys

KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIMfACUnyc+tzy+PLuqJ3BDFF7MaSjGEMlF9WaCtkHlQK test@example"
FINGERPRINT = "SHA256:WvbHrpQgoMWEhjXmB9sVwBENZAvviJ3dQrQRFgZWOMU"


@pytest.fixture
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_keys_are_read_once_with_their_options(tmp_path, encoding):
    line = f'restrict,command="a b" {KEY}'
    (tmp_path / "k").write_bytes(f"# mine\r\n\r\n{line}\r\n{KEY}".encode(encoding))
    assert read_keys(tmp_path / "k") == [(line, FINGERPRINT)]


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("", "holds no public key"),
        (KEY[:60], "line 1 of .* is not a whole public key"),
        (f"{KEY}\n{KEY.replace('ed25519', 'rsa')}", "line 2"),
        ("a PRIVATE KEY\nsecret", "is a private key"),
    ],
)
def test_anything_else_is_refused(tmp_path, text, complaint):
    (tmp_path / "k").write_text(text)
    with pytest.raises(ConfigError, match=complaint):
        read_keys(tmp_path / "k")


def test_the_default_is_the_users_own_key(home):
    with pytest.raises(ConfigError, match="ssh-keygen"):
        find_identity(None)
    (home / ".ssh").mkdir()
    (home / ".ssh/id_ed25519.pub").touch()
    (home / ".ssh/id_ed25519-cert.pub").touch()
    assert find_identity(None) == find_identity(home / ".ssh/id_ed25519") == home / ".ssh/id_ed25519.pub"


def test_a_new_file_is_private_and_an_old_one_keeps_its_lines(home):
    file, keys = home / ".ssh/authorized_keys", [key_in(KEY)]
    assert authorize(keys, False) == ((str(file), [FINGERPRINT]), "")
    assert [stat.S_IMODE(path.stat().st_mode) for path in (file.parent, file)] == [0o700, 0o600]
    file.write_text(f"# {KEY}")
    authorize(keys, False)
    assert file.read_text() == f"# {KEY}\n{KEY}\n"
    file.write_text(f"restrict {KEY} and another comment")
    assert authorize(keys, False) == ((str(file), []), "")
