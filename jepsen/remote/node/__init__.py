"""The agent that runs on each machine. It is sent over SSH, into the directory of the run.

So these modules import only the standard library and the others in `connection.MODULES`, and run on
Python 3.9. `serving` reads the calls, and is the dead man's switch. `agent` has what can be called,
`firewall` the rules that drop packets, and `probes` the checks of the network.
"""
