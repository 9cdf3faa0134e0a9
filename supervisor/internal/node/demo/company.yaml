# The simulated company of `bulkhead dev --demo`. Both providers use the echo adapter, so no request leaves the node.
kind: Provider
metadata: {name: simulated-cloud}
spec: {adapter: echo, options: {directives: "true"}}
---
kind: Provider
metadata: {name: simulated-onprem}
spec: {adapter: echo, options: {directives: "true"}}
---
kind: Route
metadata: {name: chat-large}
spec: {targets: [{provider: simulated-cloud, model: large}]}
---
kind: Route
metadata: {name: chat-small}
spec: {targets: [{provider: simulated-cloud, model: small}, {provider: simulated-onprem, model: open-70b}]}
---
kind: Route
metadata: {name: chat-private}
spec: {targets: [{provider: simulated-onprem, model: open-70b}]}
---
kind: Route
metadata: {name: embeddings}
spec: {targets: [{provider: simulated-cloud, model: embedding}]}
---
kind: PriceBook
metadata: {name: default}
spec:
  currency: USD
  prices:
    - {provider: simulated-cloud, model: large, per: 1000000, input: "3.00", cache_read: "0.30", output: "15.00"}
    - {provider: simulated-cloud, model: small, per: 1000000, input: "0.80", cache_read: "0.08", output: "4.00"}
    - {provider: simulated-cloud, model: embedding, per: 1000000, input: "0.13", output: "0"}
    - {provider: simulated-onprem, model: open-70b, per: 1000000, input: "0.60", output: "0.90"}
---
kind: Tenant
metadata: {name: support}
spec:
  display_name: Customer support (simulated)
  owner: support@demo.example
  cost_center: CC-1100
  limits: {requests_per_minute: 600, daily: {cost: "20.00"}, monthly: {cost: "500.00"}}
---
kind: Policy
metadata: {name: mask-customer-data, tenant: support}
spec: {masking: {detectors: [card, email, phone], action: mask}}
---
kind: Project
metadata: {name: helpdesk, tenant: support}
spec: {environments: {prod: {log_content: masked}}}
---
kind: ServiceAccount
metadata: {name: chatbot, tenant: support, project: helpdesk}
spec: {owner: helpdesk@demo.example}
---
kind: Project
metadata: {name: escalations, tenant: support}
spec: {cost_center: CC-1120, environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: summarizer, tenant: support, project: escalations}
spec: {owner: escalations@demo.example}
---
kind: Tenant
metadata: {name: engineering}
spec:
  display_name: Engineering (simulated)
  owner: engineering@demo.example
  cost_center: CC-2200
  limits: {requests_per_minute: 600, daily: {cost: "50.00"}, monthly: {cost: "1200.00"}}
---
kind: Project
metadata: {name: coding, tenant: engineering}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: agent, tenant: engineering, project: coding}
spec: {owner: tools@demo.example}
---
kind: Project
metadata: {name: ci, tenant: engineering}
spec: {cost_center: CC-2240, environments: {test: {}}}
---
kind: ServiceAccount
metadata: {name: reviewer, tenant: engineering, project: ci}
spec: {owner: ci@demo.example}
---
kind: Tenant
metadata: {name: search}
spec:
  display_name: Search (simulated)
  owner: search@demo.example
  cost_center: CC-3300
  limits: {daily: {cost: "10.00"}}
---
kind: Project
metadata: {name: site-search, tenant: search}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: api, tenant: search, project: site-search}
spec: {owner: search@demo.example}
---
kind: ServiceAccount
metadata: {name: indexer, tenant: search, project: site-search}
spec: {owner: search@demo.example}
---
kind: Tenant
metadata: {name: research}
spec:
  display_name: Market research (simulated)
  owner: research@demo.example
  cost_center: CC-4400
  limits: {daily: {cost: "25.00"}}
---
kind: Project
metadata: {name: reports, tenant: research}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: analyst, tenant: research, project: reports}
spec: {owner: research@demo.example}
---
kind: Tenant
metadata: {name: legal}
spec:
  display_name: Legal (simulated)
  owner: legal@demo.example
  cost_center: CC-5500
  limits: {daily: {cost: "5.00"}}
---
kind: Policy
metadata: {name: on-premises-only, tenant: legal}
spec: {models: [chat-private]}
---
kind: Project
metadata: {name: contracts, tenant: legal}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: assistant, tenant: legal, project: contracts}
spec: {owner: legal@demo.example}
