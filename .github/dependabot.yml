version: 2
updates:
  - package-ecosystem: gomod
    directories:
      - /
      - /supervisor/terraform
      - /scripts/compat/clients/goclients
      - /scripts/compat/collector
      - /scripts/compat/idp
    schedule:
      interval: weekly
    groups:
      minor-and-patch:
        update-types: [minor, patch]

  - package-ecosystem: npm
    directories:
      - /scripts/compat/browser
      - /scripts/compat/clients
      - /scripts/compat/clients/agents
      - /scripts/compat/idp/oidc-provider
      - /scripts/compat/realmodel
    schedule:
      interval: weekly
    groups:
      test-clients:
        patterns: ["*"]

  - package-ecosystem: github-actions
    directory: /
    schedule:
      interval: monthly
