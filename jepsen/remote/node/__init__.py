"""The agent that runs on each remote machine. It is sent over SSH, into the directory of the run.

So these modules import only the standard library and the others in `connection.MODULES`, and run on
Python 3.9. `serving` reads the calls, and cleans up when the caller falls silent. `agent` has the
methods that can be called, `firewall` the rules that drop packets, and `probes` the checks of the
network.
"""
