# Desired state of one tenant: `UPSTREAM_KEY=sk-... bulkhead apply -f acme.yaml`.
# Applying it twice changes nothing; `--dry-run` prints what would change. A
# server that wants no key still needs UPSTREAM_KEY set to something, or the line
# `credential` removed.
kind: Tenant
metadata: {name: acme}
spec:
  display_name: Acme
  owner: owner@acme.example
  cost_center: CC-1042             # a project may name another one
  tier: standard                   # standard | dedicated
  time_zone: Europe/Berlin         # calendar windows and report days
  limits:                          # fits Tenant, Project, an environment and ServiceAccount; all that apply must hold
    requests_per_minute: 600
    tokens_per_minute: 200000
    burst: 50
    concurrency: 32
    daily: {requests: 20000, tokens: 5000000, cost: "25.00"}
    monthly: {cost: "500.00"}
---
kind: Provider
metadata: {name: main, tenant: acme}
spec:
  adapter: openai                  # any OpenAI-compatible upstream
  base_url: http://127.0.0.1:21434/v1   # until something listens there, `fast` returns 502
  allow_private: true              # loopback and private addresses are refused otherwise
  credential: {env: UPSTREAM_KEY}  # read by the command line, sealed before it is sent
---
kind: Route
metadata: {name: fast, tenant: acme}
spec: {targets: [{provider: main, model: tiny}]}
---
kind: Provider
metadata: {name: echo, tenant: acme}
spec: {adapter: echo}              # built in: for trying things without an upstream
---
kind: Route
metadata: {name: echo, tenant: acme}
spec: {targets: [{provider: echo, model: echo}]}
---
kind: Project
metadata: {name: web, tenant: acme}
spec:
  # What is not written differs by the environment's name. Every request has an
  # owner, and in prod and test a cost centre and a service; required_tags adds to
  # them. prod takes no keys of people, test and sandbox do, for up to 30 days.
  # sandbox logs usage only: who used what for what stays out (log: usage).
  environments:
    prod: {models: [fast], max_key_life: 8760h}
    test: {models: [fast, echo], limits: {daily: {cost: "1.00"}}}
    sandbox: {models: [echo], personal_keys: true, log: usage}
---
kind: ServiceAccount
metadata: {name: bot, tenant: acme, project: web}
spec: {owner: dev@acme.example, service: Web assistant}
---
# All policies that apply must hold: one of the platform (without tenant) counts
# for every tenant, and a tenant can only tighten. It may name environments,
# required_tags, models, endpoints, limits, max_key_life and personal_keys: false.
kind: Policy
metadata: {name: tryouts, tenant: acme}
spec:
  environments: [test, sandbox]
  endpoints: [chat/completions, messages]
  limits: {concurrency: 8, monthly: {cost: "10.00"}}
---
kind: PriceBook
metadata: {name: default, tenant: acme}     # of its own providers; without a price a limit of cost refuses the model
spec:
  currency: USD
  prices:
    - {provider: main, model: tiny, per: 1000000, input: "0.25", output: "2.00", cache_read: "0.025"}
    - {provider: echo, model: echo, per: 1000000, input: "0.25", output: "2.00"}
