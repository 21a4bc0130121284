# stint --grpc-addr 127.0.0.1:6382 --envoy-rules envoy-token-limits.yaml
# stint call POLICY SET budget calendar-window 1000000 month HISTORY 12 FAIL closed
domain: ai
descriptors:
- key: api_key
  policy: budget
  force: true # a billed policy must state it: Envoy reports tokens that are already spent
