"""The leader's scheduler core and the handlers of its inputs."""
