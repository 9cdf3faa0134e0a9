# A node whose people sign in with the company's identity provider (OIDC). Every
# node of a cluster has the same `access`. SAML providers come in through Dex,
# which is then the issuer.

node_id: node-1
data_dir: /var/lib/bulkhead
listen: ":8080"
tls: {cert_file: /etc/bulkhead/tls.crt, key_file: /etc/bulkhead/tls.key}
admin: {listen: ":8081"}
cluster: {name: bank-prod}
telemetry: {token_file: /var/lib/bulkhead/metrics.token}   # people reach the admin port, and metrics name all tenants

access:
  token: platform                      # the node's token runs the platform, and reads no tenant's content (all: it does)
  issuers:
    - issuer: https://login.bank.example/realms/staff   # byte for byte the iss of its tokens
      ca_file: /etc/bulkhead/bank-ca.pem                # the only roots trusted for it; leave out for the system's
      client_id: bulkhead-cli          # public client: device flow, or a browser on the same machine
      scopes: [openid, email, groups]
      audiences:                       # one of them must be in the token's aud; nothing else lets it in
        admin: [bulkhead-cli]          # `bulkhead ...` and the admin API
        data: [bulkhead-api]           # requests of people on the data plane
      algorithms: [RS256, ES256]       # pinned; none and HS256 cannot be
      claims: {email: email, groups: groups, tenant: tenant}
      roles:                           # of each tenant the first rule that holds counts
        - {group: bulkhead-admins, role: platform-admin}
        - {group: revision, role: auditor}               # of the whole platform
        - {group: fraud-leads, role: tenant-owner, tenant: fraud}
        - {group: fraud-dev, role: power-user, tenant: fraud}
        - {claim: employee_type, value: contractor, role: user, tenant: fraud}
        - {group: ai-users, role: user, tenant_claim: true}   # where the signed tenant claim says
      request_scopes:                          # where users' requests are billed; the first match applies
        - {tenant: fraud, group: fraud-leads, project: scoring, env: test, service_account: people}
        - {tenant_claim: true, project: scoring, env: sandbox, service_account: people}
