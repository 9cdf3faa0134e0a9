# A language model on this node: a server of the tenant's own, in a sandbox without a network,
# on a share of the processor. `make hosted` does all that it takes; by hand, first
#
#   bulkhead weights add tiny FILE.gguf --reason "to try it"
#
# and llama-server on the PATH of the node, or its folder in the node's setting `engines`.
# Its tokens are counted. For them to cost something, the PriceBook in force needs a price for
# provider tiny, model tiny; without one a limit of cost refuses it.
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
  engine: llama.cpp                # or vllm, or command: any server with OpenAI's API
  weights: tiny
  cold_start_wait: 2m              # the first request starts the server, and waits for it
  idle: {sleep_after: 10m, release_after: 1h}   # min_ready: 1 keeps it running instead
---
kind: Route
metadata: {name: tiny, tenant: library}
spec: {targets: [{provider: tiny, model: tiny}]}   # a Model is a provider
