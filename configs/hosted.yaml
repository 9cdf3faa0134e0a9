# A language model hosted on this node. The tenant gets its own model server, in a sandbox without
# network access, on a share of the CPU. `make hosted` runs all the steps. To do it by hand, add the
# weights:
#
#   bulkhead weights add tiny FILE.gguf --reason "evaluation"
#
# and put llama-server on the node's PATH, or list its directory in the node setting `engines`.
# Tokens are always counted. To charge for them, run `bulkhead prices set tiny/tiny`. Without a price
# or `free: true` in the Model, a budget rejects requests to the model.
kind: Tenant
metadata: {name: library}
spec: {owner: owner@library.example, cost_center: CC-7, limits: {daily: {tokens: 1000000}}}
---
kind: Project
metadata: {name: assistant, tenant: library}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: writer, tenant: library, project: assistant}
spec: {owner: dev@library.example}
---
kind: SliceClaim
metadata: {name: small, tenant: library}
spec: {cpu: 1, memory: 1GiB}       # with a GPU: profile: 1g.18gb, vram: 16GiB or gpu: whole
---
kind: Model
metadata: {name: tiny, tenant: library}
spec:
  claim: small
  engine: llama.cpp                # or vllm, or command for any OpenAI-compatible server
  weights: tiny
  cold_start_wait: 2m              # how long the first request waits for the server to start
  idle: {sleep_after: 10m, release_after: 1h} # set min_ready: 1 to keep the server running
---
kind: Route
metadata: {name: tiny, tenant: library}
spec: {targets: [{provider: tiny, model: tiny}]} # a route uses a Model like a provider
