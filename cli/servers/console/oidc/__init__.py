"""Single sign-on by OpenID Connect, with the authorization code and PKCE.

- `settings` has the options of the command, and checks them.
- `provider` makes the requests to the identity provider. Only it needs the extra `oidc`.
- `flow` sends a browser to the provider, and checks what it brings back.
- `tokens` holds the tokens of one browser session, and refreshes them.
- `logouts` remembers ID tokens after a logout, until users log out of the provider too.
- `errors` has the exceptions of all these.

The brokers get the user's access token by OAUTHBEARER, so their ACLs decide. The ID token
proves who has logged in. It is the only token that ever reaches the browser: in the redirect to the
provider's logout. No token is in a page, or logged.
"""
