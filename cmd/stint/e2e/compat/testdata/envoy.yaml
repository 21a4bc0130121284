# Every release with --envoy-rules must load this file.
domain: shop
descriptors:
- key: user
  rate_limit: {unit: day, requests_per_unit: 3}
- key: remote_address
  rate_limit: {unit: day, requests_per_unit: 3}
