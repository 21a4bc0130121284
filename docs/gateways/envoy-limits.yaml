# Start stint with --grpc-addr 127.0.0.1:6382, and run: stint apply envoy-limits.yaml
# A request is allowed only if every limit that matches it allows it.
domain: api
descriptors:
- key: api_key # named like a credential, so stint stores only its hash
  rate_limit: {unit: minute, requests_per_unit: 100}
- key: remote_address # also limits callers that invent API keys
  rate_limit: {unit: minute, requests_per_unit: 1000}
- key: header_match
  value: login
  descriptors:
  - key: remote_address
    rate_limit: {unit: minute, requests_per_unit: 5}
    # A rate_limit follows stint's --fail, so under "open" spent logins pass while there is no quorum. With --fail open or
    # local, replace the line above with:
    #     policy: login
    # Add this to your policies.yaml, and run: stint apply policies.yaml envoy-limits.yaml
    #     policies:
    #       login: {sliding-log: {limit: 5, period: 1m}, fail: closed}
