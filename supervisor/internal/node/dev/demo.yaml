# What `bulkhead dev` starts with: two tenants that talk to the echo adapter.
kind: Tenant
metadata: {name: acme}
spec:
  display_name: Acme
  owner: owner@acme.example
  cost_center: CC-1
  limits: {requests_per_minute: 6000, daily: {cost: "25.00"}}
---
kind: Project
metadata: {name: chat, tenant: acme}
spec:
  environments:
    prod: {}
    test: {limits: {daily: {requests: 1000}}}
---
kind: ServiceAccount
metadata: {name: web, tenant: acme, project: chat}
spec: {owner: dev@acme.example}
---
kind: Tenant
metadata: {name: globex}
spec: {display_name: Globex, owner: owner@globex.example, cost_center: CC-2}
---
kind: Project
metadata: {name: chat, tenant: globex}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: web, tenant: globex, project: chat}
spec: {owner: dev@globex.example}
---
kind: Provider
metadata: {name: echo}
spec: {adapter: echo, options: {directives: "true"}}
---
kind: Route
metadata: {name: echo}
spec: {targets: [{provider: echo, model: echo}]}
---
# The price book "default" is left to the user, so that applying one does not remove this price.
kind: PriceBook
metadata: {name: echo}
spec:
  currency: USD
  prices:
    - {provider: echo, model: echo, per: 1000000, input: "0.25", output: "2.00"}
