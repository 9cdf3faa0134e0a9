# The desired state of one tenant. Apply it with `UPSTREAM_KEY=sk-... bulkhead apply -f acme.yaml`.
# Applying it again changes nothing, and `--dry-run` prints the changes without making them. If the
# upstream needs no key, set UPSTREAM_KEY to any value or remove the `credential` line.
kind: Tenant
metadata: {name: acme}
spec:
  display_name: Acme
  owner: owner@acme.example
  cost_center: CC-1042             # a project can override it
  tier: standard                   # standard | dedicated
  time_zone: Europe/Berlin         # used for calendar limit windows and for days in reports
  limits:                          # also allowed on projects, environments and service accounts; all of them apply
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
  base_url: http://127.0.0.1:21434/v1   # `fast` returns 502 until a server listens at this address
  allow_private: true              # required for loopback and private addresses
  credential: {env: UPSTREAM_KEY}  # the CLI reads the variable and encrypts it before sending it
---
kind: Route
metadata: {name: fast, tenant: acme}
spec: {targets: [{provider: main, model: tiny}]}
---
kind: Provider
metadata: {name: echo, tenant: acme}
spec: {adapter: echo}              # built-in provider for testing without an upstream
---
kind: Route
metadata: {name: echo, tenant: acme}
spec: {targets: [{provider: echo, model: echo}]}
---
kind: Project
metadata: {name: web, tenant: acme}
spec:
  # The defaults depend on the class, which other names must declare: `qa: {class: test}`. Every
  # request needs an owner; in prod and test it also needs a cost center and a service, and
  # required_tags can require more. Personal keys are rejected in prod and last up to 30 days in test
  # and sandbox. The request log of sandbox omits the user, the feature and the client's address (log:
  # usage).
  environments:
    prod: {models: [fast], max_key_life: 8760h}
    test: {models: [fast, echo], limits: {daily: {cost: "1.00"}}}
    sandbox: {models: [echo], personal_keys: true, log: usage}
---
kind: ServiceAccount
metadata: {name: bot, tenant: acme, project: web}
spec: {owner: dev@acme.example, service: Web assistant}
---
# A request must satisfy every policy that applies. A platform policy (one without a tenant) applies
# to all tenants, and a tenant's policy can only add restrictions. A policy can set environments,
# required_tags, models, endpoints, limits, max_key_life and personal_keys: false.
kind: Policy
metadata: {name: tryouts, tenant: acme}
spec:
  environments: [test, sandbox]
  endpoints: [chat/completions, messages]
  limits: {concurrency: 8, monthly: {cost: "10.00"}}
---
kind: PriceBook
metadata: {name: default, tenant: acme}     # prices of the tenant's providers; a budget rejects unpriced models
spec:
  currency: USD
  prices:
    - {provider: main, model: tiny, per: 1000000, input: "0.25", output: "2.00", cache_read: "0.025"}
    - {provider: echo, model: echo, per: 1000000, input: "0.25", output: "2.00"}
