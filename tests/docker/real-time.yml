# Where the kernel gives real-time scheduling by control group, SYS_NICE is not enough: a container also needs a share of the engine's budget,
# which tests/docker/run.sh sets. The value is in microseconds per second.
x-member: &member
  cpu_rt_runtime: 150000
services:
  node1: *member
  node2: *member
  node3: *member
