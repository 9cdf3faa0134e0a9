# The third team of `bulkhead dev --demo`, whose budget lasts for some seconds.
kind: Tenant
metadata: {name: initech}
spec: {display_name: Initech, owner: owner@initech.example, cost_center: CC-3, limits: {daily: {cost: "0.02"}}}
---
kind: Project
metadata: {name: chat, tenant: initech}
spec: {environments: {prod: {}}}
---
kind: ServiceAccount
metadata: {name: web, tenant: initech, project: chat}
spec: {owner: dev@initech.example}
