"""charon's timers, for the simulated IKE daemons and clients of a run that configures lifetimes.

- `lifetimes` has the settings. `timed_session` has the jobs, and `timed_kernel` the SAs' time limits.
- `timed_daemon` and `timed_client` put them into a gateway and a client.
- `reauthentication` stands in for gossipsa's task that enforces a moved client's deadline.
- `prediction` lists what the model does without a mesh, for comparison with a real charon.
"""
