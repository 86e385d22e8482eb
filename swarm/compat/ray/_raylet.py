"""`ray._raylet`, from which Ray's guide imports some public classes."""

from swarm.compat.ray.actor import ActorID
from swarm.compat.ray.object_ref import DynamicObjectRefGenerator, ObjectRef, ObjectRefGenerator
from swarm.compat.ray.placement_groups import PlacementGroupID

__all__ = ["ActorID", "DynamicObjectRefGenerator", "ObjectRef", "ObjectRefGenerator", "PlacementGroupID"]
