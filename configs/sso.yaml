# A node whose users sign in with the company's OIDC identity provider. The `access` section must be
# the same on every node of a cluster. For a SAML provider, run Dex as a bridge and use it as the
# issuer.

node_id: node-1
data_dir: /var/lib/bulkhead
listen: ":8080"
tls: {cert_file: /etc/bulkhead/tls.crt, key_file: /etc/bulkhead/tls.key}
admin: {listen: ":8081"}
cluster: {name: bank-prod}
telemetry: {token_file: /var/lib/bulkhead/metrics.token} # users reach the admin port, and metrics list all tenants

access:
  token: platform                      # the node's token manages the platform but cannot read tenant content; `all` can
  issuers:
    - issuer: https://login.bank.example/realms/staff # must equal the iss claim exactly
      ca_file: /etc/bulkhead/bank-ca.pem # the only roots trusted for this issuer; default: system roots
      client_id: bulkhead-cli          # public client for the device flow or a browser on the same machine
      scopes: [openid, email, groups]
      audiences:                       # the token's aud claim must contain one of these values
        admin: [bulkhead-cli]          # `bulkhead ...` and the admin API
        data: [bulkhead-api]           # inference requests of signed-in users
      algorithms: [RS256, ES256]       # accepted algorithms; none and HS256 are never allowed
      claims: {email: email, groups: groups, tenant: tenant}
      roles:                           # for each tenant, the first matching rule applies
        - {group: bulkhead-admins, role: platform-admin}
        - {group: revision, role: auditor} # applies to the whole platform
        - {group: fraud-leads, role: tenant-owner, tenant: fraud}
        - {group: fraud-dev, role: power-user, tenant: fraud}
        - {claim: employee_type, value: contractor, role: user, tenant: fraud}
        - {group: ai-users, role: user, tenant_claim: true} # the tenant comes from the token's tenant claim
      request_scopes:                  # where users' requests are billed; the first match applies
        - {tenant: fraud, group: fraud-leads, project: scoring, env: test, service_account: people}
        - {tenant_claim: true, project: scoring, env: sandbox, service_account: people}
