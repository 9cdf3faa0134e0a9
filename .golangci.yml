# Configuration of golangci-lint, which `make lint` runs. There is no baseline: fix a finding, or
# change the rule here for the whole repository and say why.
version: "2"

run:
  timeout: 20m
  build-tags: [sdk]

linters:
  default: none
  enable:
    - copyloopvar
    - durationcheck
    - errorlint
    - gocritic
    - gocyclo
    - govet
    - ineffassign
    - lll
    - misspell
    - nolintlint
    - staticcheck
    - unconvert
    - unparam
    - unused
  settings:
    gocyclo:
      min-complexity: 25
    lll:
      line-length: 140
      tab-width: 4
    misspell:
      locale: US
      mode: restricted # comments only; strings hold other systems' spellings
      ignore-rules: [cancelled] # the outcome's name in reports, spelled as in OpenAI's API
    nolintlint:
      require-explanation: true
      require-specific: true
  exclusions:
    generated: strict
    rules:
      # Struct tags and URLs cannot be wrapped.
      - linters: [lll]
        source: '`\w+:"|https?://'
      # Tests hold recorded payloads and long tables, and their helpers take parameters for clarity.
      - linters: [gocyclo, lll, unparam]
        path: _test\.go$
      # Naming the embedded field, as in object.Ref.String(), tells the reader whose method is called.
      - linters: [staticcheck]
        text: QF1008
      # The dashboard uses Grafana's deprecated classic schema, so that older versions can import it.
      - linters: [staticcheck]
        path: configs/monitoring/dashboard_test\.go$
        text: SA1019

formatters:
  enable:
    - gofmt

issues:
  max-issues-per-linter: 0
  max-same-issues: 0
