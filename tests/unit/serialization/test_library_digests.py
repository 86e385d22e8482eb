"""What libraries derive or note for themselves does not change a digest, and each edit of a class does."""

import subprocess
import sys

import pytest

SCRIPT = """
import typing, pydantic
from swarm.serialization.serialize import stable_digest
class Inner(pydantic.BaseModel):
    depth: int = 1
class Model(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(strict=False)
    rate: float = pydantic.Field(0.5, gt=0)
    name: typing.Annotated[str, pydantic.AfterValidator(lambda text: text.upper())] = ""
    inner: "Inner | None" = None
    @pydantic.field_validator("rate")
    @classmethod
    def scaled(cls, rate):
        return rate * 2
@pydantic.dataclasses.dataclass
class Row:
    size: int = 3
print(stable_digest((Model(), Row), None, True).hex())
"""
EDITS = {
    "depth: int = 1": "depth: int = 2",
    "strict=False": "strict=True",
    "gt=0": "gt=-1",
    "upper": "lower",
    "rate * 2": "rate * 3",
    'validator("rate")': 'validator("name")',
    "size: int = 3": "size: int = 4",
}


def test_a_model_of_pydantic_counts_by_what_its_author_wrote(tmp_path):
    pytest.importorskip("pydantic")

    def digest(text):
        (tmp_path / "models.py").write_text(text)
        return subprocess.check_output([sys.executable, tmp_path / "models.py"], text=True).strip()

    first = digest(SCRIPT)
    assert first
    assert digest(SCRIPT) == first
    assert not [old for old, new in EDITS.items() if digest(SCRIPT.replace(old, new)) == first]


def test_the_fits_of_two_equal_grid_searches_have_equal_digests(monkeypatch):
    pytest.importorskip("sklearn.callback")
    from sklearn.dummy import DummyClassifier
    from sklearn.model_selection import GridSearchCV, _search

    from swarm.serialization.caching.stable_digests import BY_NAME, Fingerprints

    digests = []
    fit = _search._fit_and_score

    def noting(*args, **kwargs):
        digests.append(Fingerprints("", BY_NAME).of((args, kwargs)))
        return fit(*args, **kwargs)

    monkeypatch.setattr(_search, "_fit_and_score", noting)
    for _ in range(2):
        GridSearchCV(DummyClassifier(), {"random_state": [1, 2]}, cv=2).fit([[0]] * 8, [0, 1] * 4)
    assert digests[:4] == digests[4:]
    assert len(set(digests)) == 4
