"""An external executor that knows only the protocol. Like Rain's Rust library, it refuses unknown fields."""

import os
import socket
import sys
from pathlib import Path

import cbor2

SPEC_FIELDS = {"id", "inputs", "outputs", "task_type", "config", "resources", "user", "name"}
cache, dropped = {}, []


def data_of(given):
    assert set(given) <= {"spec", "info", "location", "cache_hint"}
    assert set(given["spec"]) <= {"id", "label", "content_type", "data_type", "user"}
    if given["location"] == "cached":
        return cache[tuple(given["spec"]["id"])]
    kind, value = given["location"]
    return value if kind == "memory" else Path(value).read_bytes()


def answer(call):
    spec, inputs = call["spec"], call["inputs"]
    assert set(spec) <= SPEC_FIELDS
    assert set(spec["resources"]) == {"cpus"}
    method, info, result = spec["task_type"].partition("/")[2], {}, {"success": True, "info": {}}
    if method == "hello":
        location = ["memory", b"Hello " + data_of(inputs[0]) + b"!"]
    elif method == "same":
        location = ["other_object", inputs[0]["spec"]["id"]]
    elif method == "names":
        names = sorted([path.name for path in Path(inputs[0]["location"][1]).iterdir()])
        Path("names").write_text(" ".join(names))
        location = ["path", str(Path("names").absolute())]
    elif method == "meta":
        info = {"content_type": "text", "user": inputs[0]["spec"]["user"]}
        result["info"] = {"user": {**spec["user"], "config": spec["config"]}, "debug": "seen"}
        location = ["memory", str(os.getpid()).encode()]
    elif method == "remember":
        key = tuple(inputs[0]["spec"]["id"])
        location = ["memory", f"{key in cache} {len(dropped)} ".encode() + data_of(inputs[0])]
        result["cached_objects"] = [] if key in cache else [key]
        cache[key] = data_of(inputs[0])
    elif method == "panic":
        sys.exit("the executor has panicked")
    else:
        return {"success": False, "info": {"error": f"no method {method}"}}
    return {**result, "outputs": [{"info": info, "location": location}]}


def main():
    connection = socket.socket(socket.AF_UNIX)
    connection.connect(os.environ["RAIN_EXECUTOR_SOCKET"])
    incoming = connection.makefile("rb")

    def send(kind, body):
        data = cbor2.dumps([kind, body])
        connection.sendall(len(data).to_bytes(4, "little") + data)

    number = int(os.environ["RAIN_EXECUTOR_ID"])
    send("register", {"protocol": "cbor-1", "executor_id": number, "executor_type": sys.argv[1]})
    while size := incoming.read(4):
        kind, body = cbor2.loads(incoming.read(int.from_bytes(size, "little")))
        if kind == "drop_cached":
            dropped.extend([cache.pop(tuple(key)) for key in body["objects"]])
        else:
            send("result", {"task": body["spec"]["id"], **answer(body)})


if __name__ == "__main__":
    main()
