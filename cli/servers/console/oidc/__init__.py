"""Single sign-on by OpenID Connect, with the authorization code and PKCE.

- `settings` has the options of the command, and checks them.
- `provider` makes the requests to the identity provider. Only it needs the extra `oidc`.
- `flow` sends a browser to the provider, and checks what it brings back.
- `tokens` holds the tokens of one browser session, and refreshes them.
- `errors` has the exceptions of all these.

The brokers get the user's access token by OAUTHBEARER, so their ACLs decide. The ID token only
proves who has logged in, and is then dropped. No token is sent to the browser, or logged.
"""
