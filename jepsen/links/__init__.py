"""Network links between nodes and to clients, which can be cut, slowed and healed.

Links have one direction: messages from node 1 to node 2 may be lost while the replies arrive.
`links` has the interface. `namespaces` implements it for root, `proxies` for all users.
`kinds` selects the implementation. `proxy` is one proxy, between nodes or in front of any other
server, and `relay` is how it can modify the data of a connection.
`jepsen.remote` has the links between other machines.
"""
