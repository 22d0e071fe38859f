"""The failures of single sign-on. Their messages are for the user, and never contain a token."""


class SignOnFailed(Exception):
    """The identity provider has refused a request, or its response cannot be accepted."""


class ProviderUnavailable(SignOnFailed):
    """The provider does not respond, or is overloaded. A retry may succeed."""


class UnknownAttempt(SignOnFailed):
    """A browser returns from a login that the console is not waiting for."""


class RequestRefused(SignOnFailed):
    """The provider has responded with an OAuth error that may concern only this login."""


class GrantRefused(RequestRefused):
    """The code or the refresh token is used, expired or revoked. Only a new login helps."""
