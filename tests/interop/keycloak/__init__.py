"""The manual's recipe for teams, as it is written, with a real Keycloak over https.

`server` installs and starts Keycloak, and `recipe` follows the page on a machine of the manual.
`people` runs on that machine, and uses the console in Chromium.
"""
