# Start stint with --grpc-addr 127.0.0.1:6382, and run: stint apply envoy-limits.yaml
# A request is allowed only if every limit that matches it allows it.
domain: api
descriptors:
- key: api_key
  rate_limit: {unit: minute, requests_per_unit: 100}
- key: remote_address # also limits callers that invent API keys
  rate_limit: {unit: minute, requests_per_unit: 1000}
- key: header_match # if stint runs with --fail open or local, replace rate_limit with a policy that has fail: closed
  value: login
  descriptors:
  - key: remote_address
    rate_limit: {unit: minute, requests_per_unit: 5}
