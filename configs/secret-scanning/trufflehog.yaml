# Detectors for trufflehog that find Bulkhead's secrets:
#
#   trufflehog filesystem --config trufflehog.yaml PATH
#
# See gitleaks.toml in this directory for the checksum that rules out false positives.
detectors:
  - name: Bulkhead API key
    keywords: [bh_]
    regex:
      key: '\b(bh_[0-9A-Za-z]{49})\b'
  - name: Bulkhead link token
    keywords: [bhl_]
    regex:
      token: '\b(bhl_[0-9a-f]{20}[0-9A-Za-z]{49})\b'
  - name: Bulkhead admin token
    keywords: [bha_]
    regex:
      token: '\b(bha_[a-z2-7]{52})\b'
