"""Dask collections with local paths, on nodes that cannot see the client's folder."""

from __future__ import annotations

import gc
import pickle
import tempfile
from pathlib import Path

import pytest

import swarm
from tests.apart import mesh_apart

dask = pytest.importorskip("dask")
dd = pytest.importorskip("dask.dataframe")
da = pytest.importorskip("dask.array")
db = pytest.importorskip("dask.bag")
fsspec = pytest.importorskip("fsspec")
np = pytest.importorskip("numpy")
pd = pytest.importorskip("pandas")

TABLE = pd.DataFrame({"a": range(1000), "k": [0, 1, 2, 3] * 250})


@pytest.fixture(scope="module")
def hidden(tmp_path_factory):
    return tmp_path_factory.mktemp("hidden")


@pytest.fixture(scope="module")
def mesh(hidden):
    with mesh_apart(hidden) as mesh:
        yield mesh


@pytest.fixture(autouse=True)
def _on_the_mesh(mesh, hidden, monkeypatch):
    from swarm.compat.dask import get

    monkeypatch.chdir(tempfile.mkdtemp(dir=hidden))
    with dask.config.set(scheduler=get):
        yield


def rows(frame):
    return sorted(map(tuple, frame[["a", "k"]].compute().astype(int).to_numpy().tolist()))


@pytest.mark.parametrize(
    ("write", "read"),
    [
        (lambda frame: frame.to_csv("out/*.csv"), lambda: dd.read_csv("out/*.csv", blocksize=1000)),
        (lambda frame: frame.to_csv("é a.csv", single_file=True), lambda: dd.read_csv("é a.csv")),
        (
            lambda frame: frame.to_csv("*.gz", compression="gzip"),
            lambda: dd.read_csv("*.gz", blocksize=None),
        ),
        (lambda frame: frame.to_json("out"), lambda: dd.read_json("out/*")),
        (lambda frame: frame.to_parquet("out"), lambda: dd.read_parquet("out")),
        (
            lambda frame: frame.to_parquet("out"),
            lambda: dd.read_parquet(f"{Path.cwd()}/out", filesystem="arrow"),
        ),
        (
            lambda frame: frame.to_parquet("out", partition_on=["k"], write_metadata_file=True),
            lambda: dd.read_parquet("out", filters=[("a", ">=", 0)], calculate_divisions=True),
        ),
        (lambda frame: frame.to_orc("out", write_index=False), lambda: dd.read_orc("out")),
    ],
    ids=["csv", "one csv", "gzip", "json", "parquet", "arrow", "hive", "orc"],
)
def test_tables_are_written_and_read(write, read):
    write(dd.from_pandas(TABLE, npartitions=3))
    assert rows(read()) == list(TABLE.itertuples(index=False, name=None))
    assert not list(Path().rglob(".*"))


def test_text_is_written_whole_or_not_at_all():
    db.from_sequence(["é", "b", "c"], npartitions=2).to_textfiles("out/*.txt")
    assert db.read_text("out/*.txt", blocksize=2).str.strip().compute() == ["é", "b", "c"]
    with pytest.raises(TypeError):
        db.from_sequence(["x" * 1_000_000, 1], npartitions=1).to_textfiles("out/*.txt")
    assert [path.read_text() for path in sorted(Path("out").iterdir())] == ["é\nb", "c"]


def test_zarr_arrays_have_their_values(mesh):
    zarr = pytest.importorskip("zarr")
    da.ones((20, 20), chunks=10).to_zarr("a.zarr")
    assert da.from_zarr("a.zarr").sum().compute() == 400
    array = zarr.open("a.zarr")
    dask.delayed(lambda array: array.__setitem__((0, 0), 101))(array).compute()
    assert da.from_zarr(array).sum().compute() == 500
    for store in ("a.zarr", Path("a.zarr").absolute(), f"file://{Path.cwd()}/a.zarr"):
        call = (lambda array: array[:].sum(), zarr.open(store, mode="r"))
        assert mesh.submit(*call).result(60) == 500
        cure = r"FileNotFoundError.*a\.zarr.*localfiles\.share"
        with swarm.connect(workspace=False) as bare, pytest.raises(Exception, match=cure):
            bare.submit(*call).result(60)
    lazy = da.from_zarr("a.zarr")
    Path("a.zarr").rename("moved")
    with pytest.raises(FileNotFoundError, match=r"a\.zarr"):
        lazy.sum().compute()


def test_a_zarr_group_may_have_the_name_of_a_local_folder():
    zarr = pytest.importorskip("zarr")
    Path("data").mkdir()
    zarr.open_group("a.zarr").create_array("data", data=np.ones(10), chunks=(5,))
    assert da.from_zarr("a.zarr", component="data").sum().compute() == 10


def test_a_persisted_collection_keeps_its_files_until_it_is_dropped(mesh):
    Path("named").write_text("named")
    lazy = dask.delayed(pickle.dumps)(fsspec.open("named")).persist()
    kept = lazy.compute()
    read = mesh.options().submit
    assert read(lambda: pickle.loads(kept).open().read()).result(60) == b"named"
    del lazy
    gc.collect()
    with pytest.raises(PermissionError, match="the share has ended"):
        read(lambda: pickle.loads(kept).open().read()).result(60)


def test_xarray_reads_netcdf_from_a_copy():
    xr = pytest.importorskip("xarray")
    xr.Dataset({"t": ("x", np.arange(100.0))}).to_netcdf("x.nc", engine="scipy")
    with xr.open_dataset("x.nc", engine="scipy", chunks=30) as data:
        assert data.t.sum().compute() == 4950


def test_a_path_that_a_library_opens_itself_is_written_here_and_not_read():
    da.to_npy_stack("stack", da.arange(10, chunks=5))
    assert np.load("stack/1.npy").tolist() == [5, 6, 7, 8, 9]
    with pytest.raises(FileNotFoundError, match="npy") as caught:
        da.from_npy_stack("stack").compute()
    assert "swarm.localfiles.share" in str(caught.value.__cause__)


def test_tasks_reach_only_what_is_named_and_only_while_it_runs(mesh):
    Path("named").write_text("named")
    Path("secret").write_text("secret")
    file = fsspec.open("named")
    with pytest.raises(PermissionError, match="secret"):
        dask.delayed(lambda file: file.fs.cat(file.path.replace("named", "secret")))(file).compute()
    with pytest.raises(PermissionError, match="reading only"):
        dask.delayed(lambda file: file.fs.pipe(file.path, b""))(file).compute()
    kept = dask.delayed(pickle.dumps)(file).compute()
    with pytest.raises(Exception, match="the share has ended"):
        mesh.submit(lambda: pickle.loads(kept).open().read()).result(60)


def test_the_nodes_own_disks_can_be_asked_for():
    TABLE.to_csv("t.csv")
    with dask.config.set({"swarm.local-files": False}), pytest.raises(FileNotFoundError, match=r"t\.csv"):
        dd.read_csv("t.csv").compute()


def test_an_embedded_mesh_works_in_the_current_directory():
    with swarm.local(nodes=1, cores=1):
        dask.delayed(lambda: Path("out").write_text("here"))().compute()
    assert Path("out").read_text() == "here"
