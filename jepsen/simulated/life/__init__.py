"""The scenario `life`: retention keeps what it must, and frees all the rest. Consumer groups
start where they must.

    quorate jepsen simulate --scenario life --seeds 100

An operator takes one step of the manual after another. After each, all partitions are read and
compared with a model.

- `schedule` draws the steps, and `jepsen.simulated.life_run` takes them.
- `steps` has them by name, and `topics`, `queues`, `consumers` and `brokers` carry them out.
  `state` is what they share.
- `model` says of each record whether it must exist, may be gone, or must be gone. `limits` tells it
  which retention is in force.
- `group_model` says which records a consumer group must get, and which it must not get.
- `checks` compares the cluster with the model.

Rules:

- The models and `limits` follow the manual, and import nothing of quorate.
- A step changes the cluster inside `Life.changing`, and tells the model afterwards. The old rules
  then count until the change has reached every broker.
- A step draws only from its own random numbers, and works in any state, so that a failed run can be
  repeated without some of its steps.
"""
