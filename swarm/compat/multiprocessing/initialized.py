"""The calls of a `MeshExecutor` that has an initializer, as an executor process runs them."""

from __future__ import annotations

from typing import Any, Final

from swarm.adapter.workers import Image, enter_image

_IMAGES_MAX: Final = 2
_images: Final[dict[bytes, Image]] = {}


def call_initialized(key: bytes, setup: bytes, call: list[bytes]) -> Any:
    """Run a pickled call with the globals that a pickled initializer and the earlier calls have left."""
    if (image := _images.pop(key, None)) is None:
        image = Image()
        try:
            image.load(setup)()
        except Exception as error:
            from concurrent.futures.process import BrokenProcessPool  # loads multiprocessing

            raise BrokenProcessPool(f"the initializer has raised {error!r}") from error
    _images[key] = image
    if len(_images) > _IMAGES_MAX:
        del _images[next(iter(_images))]
    enter_image(image)
    return image.load(call[0])()
