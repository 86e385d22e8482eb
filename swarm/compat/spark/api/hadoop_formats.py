"""The methods that name Hadoop's input and output formats. Text and sequence files work; others need Java."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from pyspark import RDD, SparkContext

from swarm.compat.spark import record_files
from swarm.compat.spark.api.context import application_of
from swarm.compat.spark.api.inputs import DELIMITER, records_of_files
from swarm.compat.spark.api.patches import Patches
from swarm.compat.spark.api.rdd import codec_in
from swarm.compat.spark.errors import JobFailed, java_errors, refuse_class
from swarm.compat.spark.record_files import CODECS, WRITABLES

Conf = Mapping[str, str] | None

_PACKAGES: Final = ("mapred", "mapreduce.lib.input", "mapreduce.lib.output")
_INPUTS: Final = ("TextInputFormat", "KeyValueTextInputFormat", "SequenceFileInputFormat")
_OUTPUTS: Final = ("TextOutputFormat", "SequenceFileOutputFormat")

patches = Patches()


def _known(name: str, packages: tuple[str, ...], classes: Any) -> str:
    """Return the short name of a Java class, which has to be among these."""
    package, _, short = name.rpartition(".")
    if package.removeprefix("org.apache.hadoop.") not in packages or short not in classes:
        refuse_class(name, f"one of Hadoop's {', '.join(classes)}")
    return short


def _setting(conf: Conf, *keys: str, default: str | None = None) -> str:
    """Return a property of Hadoop by its new or its old name."""
    value = next((conf[key] for key in keys if conf and key in conf), default)
    if value is None:
        raise JobFailed(f"{keys[0]} is not set in conf", "org.apache.hadoop.mapred.InvalidJobConfException")
    return value


def _check_classes(writables: tuple[str | None, ...], converters: tuple[str | None, ...]) -> None:
    for name in filter(None, writables):
        _known(name, ("io",), (*WRITABLES, "VIntWritable", "VLongWritable"))
    for name in filter(None, converters):
        refuse_class(name, "a map() in place of a converter")


@patches.method(SparkContext, "newAPIHadoopFile")
def hadoopFile(
    self: Any,
    path: str,
    inputFormatClass: str,
    keyClass: str | None,
    valueClass: str | None,
    keyConverter: str | None = None,
    valueConverter: str | None = None,
    conf: Conf = None,
    batchSize: int = 0,
) -> Any:
    """Read pairs, in one partition for each file."""
    kind = _known(inputFormatClass, _PACKAGES, _INPUTS)
    _check_classes((keyClass, valueClass), (keyConverter, valueConverter))
    conf = {**application_of(self).hadoop.values, **(conf or {})}
    delimiter = _setting(conf, DELIMITER, default="")
    read: Any = record_files.read_sequence
    if kind != "SequenceFileInputFormat":
        read = partial(record_files.read_delimited, delimiter)
    rdd = records_of_files(self, path, read, conf)
    rdd.getNumPartitions()  # Spark reports a missing file here
    if kind != "KeyValueTextInputFormat":
        return rdd
    keys = (
        "mapreduce.input.keyvaluelinerecordreader.key.value.separator",
        "key.value.separator.in.input.line",
    )
    return rdd.map(partial(record_files.split_line, _setting(conf, *keys, default="\t")))


@patches.method(SparkContext, "newAPIHadoopRDD")
def hadoopRDD(
    self: Any,
    inputFormatClass: str,
    keyClass: str,
    valueClass: str,
    keyConverter: str | None = None,
    valueConverter: str | None = None,
    conf: Conf = None,
    batchSize: int = 0,
) -> Any:
    """Read pairs from the files that `conf` names."""
    _known(inputFormatClass, _PACKAGES, _INPUTS)
    path = _setting(conf, "mapreduce.input.fileinputformat.inputdir", "mapred.input.dir")
    return hadoopFile(self, path, inputFormatClass, keyClass, valueClass, keyConverter, valueConverter, conf)


@patches.method(SparkContext)
def sequenceFile(
    self: Any,
    path: str,
    keyClass: str | None = None,
    valueClass: str | None = None,
    keyConverter: str | None = None,
    valueConverter: str | None = None,
    minSplits: int | None = None,
    batchSize: int = 0,
) -> Any:
    """Read sequence files."""
    kind = "org.apache.hadoop.mapred.SequenceFileInputFormat"
    return hadoopFile(self, path, kind, keyClass, valueClass, keyConverter, valueConverter)


@patches.method(SparkContext)
def pickleFile(self: Any, name: str, minPartitions: int | None = None) -> Any:
    """Read Spark's pickle files."""
    return records_of_files(self, name, record_files.read_pickles, application_of(self).hadoop.values)


@patches.method(RDD)
def saveAsPickleFile(self: Any, path: str, batchSize: int = 10) -> None:
    """Write Spark's pickle files."""
    with self._jrdd.job() as dataset:
        application_of(self.ctx).save(
            dataset, path, partial(record_files.write_pickles, batchSize if batchSize > 0 else 100)
        )


@patches.method(RDD, "saveAsNewAPIHadoopFile")
def saveAsHadoopFile(
    self: Any,
    path: str,
    outputFormatClass: str,
    keyClass: str | None = None,
    valueClass: str | None = None,
    keyConverter: str | None = None,
    valueConverter: str | None = None,
    conf: Conf = None,
    compressionCodecClass: str | None = None,
) -> None:
    """Write pairs; the classes that are not given are those of the first pair."""
    kind = _known(outputFormatClass, _PACKAGES, _OUTPUTS)
    _check_classes((), (keyConverter, valueConverter))
    conf = {**application_of(self.ctx).hadoop.values, **(conf or {})}
    codec = compressionCodecClass or codec_in(conf)
    if kind == "TextOutputFormat":
        keys = ("mapreduce.output.textoutputformat.separator", "mapred.textoutputformat.separator")
        self.map(partial(record_files.joined_line, _setting(conf, *keys, default="\t"))).saveAsTextFile(
            path, codec
        )
        return
    first = (None, None) if keyClass and valueClass else next(iter(self.take(1)), (None, None))
    if not isinstance(first, (tuple, list)) or len(first) != 2:
        raise JobFailed(f"a sequence file holds pairs, not {first!r:.80}; use saveAsPickleFile")
    with java_errors():
        key_kind, value_kind = [
            _known(name, ("io",), WRITABLES) if name else record_files.writable_for(item)
            for name, item in zip((keyClass, valueClass), first, strict=True)
        ]
    short = _known(codec, ("io.compress",), CODECS) if codec else ""
    with self._jrdd.job() as dataset:
        application_of(self.ctx).save(
            dataset, path, partial(record_files.write_sequence, key_kind, value_kind, short)
        )


@patches.method(RDD, "saveAsNewAPIHadoopDataset")
def saveAsHadoopDataset(
    self: Any, conf: Conf, keyConverter: str | None = None, valueConverter: str | None = None
) -> None:
    """Write pairs as `conf` says."""
    keys = ("mapreduce.job.outputformat.class", "mapreduce.outputformat.class", "mapred.output.format.class")
    kind = _setting(conf, *keys, default="org.apache.hadoop.mapred.TextOutputFormat")
    _known(kind, _PACKAGES, _OUTPUTS)
    path = _setting(conf, "mapreduce.output.fileoutputformat.outputdir", "mapred.output.dir")
    key_class, value_class = [
        _setting(conf, f"mapreduce.job.output.{part}.class", f"mapred.output.{part}.class", default="")
        for part in ("key", "value")
    ]
    saveAsHadoopFile(self, path, kind, key_class, value_class, keyConverter, valueConverter, conf)


@patches.method(RDD)
def saveAsSequenceFile(self: Any, path: str, compressionCodecClass: str | None = None) -> None:
    """Write sequence files."""
    kind = "org.apache.hadoop.mapred.SequenceFileOutputFormat"
    saveAsHadoopFile(self, path, kind, compressionCodecClass=compressionCodecClass)
