"""Old releases of client libraries that still run in production: `make interop ONLY="old clients"`.

`clients` installs them, `checks` has what each must do, and `cluster` the brokers. Each library is
driven by a small program, with its default settings where the test needs no others:

    PROGRAM produce BROKERS MECHANISM PASSWORD
    PROGRAM consume BROKERS MECHANISM PASSWORD GROUP TOPIC...

The user is alice; the mechanism `none` is for listeners without SASL. `produce` reads lines of
`CODEC TOPIC PARTITION TIMESTAMP KEY VALUE`, and prints the offset of each. It waits for all
acknowledgements at an empty line, and only there may the codec change. `consume` prints lines of
`TOPIC PARTITION OFFSET TIMESTAMP KEY VALUE` until its input ends, and then leaves the group. Keys
and values are hexadecimal, or `null`. An error ends the program. The variable ISOLATION_LEVEL sets
that of a consumer, if its library has one.
"""
