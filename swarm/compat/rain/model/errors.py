"""Rain's exceptions."""


class RainException(Exception):
    """Wrong use of the API, or a cluster that cannot be reached."""


class RainWarning(Warning):
    """Something works badly the way it is asked for."""


class SessionException(RainException):
    """The session has failed."""


class TaskException(SessionException):
    """The session has failed because one of its tasks did."""


class TaskFailure(Exception):
    """Carries a task's error from its governor to the client. Its arguments: the message, the debug lines."""
