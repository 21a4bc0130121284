# Envoy Gateway keeps the counters of its rate limits in stint, in place of Redis. Its rate limit pods run in its own
# namespace and can read only the Secrets there, so copy the password first, and again when it changes:
#
#   kubectl -n envoy-gateway-system create secret generic stint-password \
#     --from-literal=password="$(kubectl -n default get secret stint -o jsonpath='{.data.password}' | base64 -d)"
#   helm upgrade eg oci://docker.io/envoyproxy/gateway-helm -n envoy-gateway-system --reuse-values -f envoy-gateway.yaml
#
# The limits are in BackendTrafficPolicy objects.
config:
  envoyGateway:
    rateLimit:
      timeout: 1s # twice stint's --decision-timeout
      failClosed: false # Fails open. To fail closed: true
      backend:
        type: Redis
        redis:
          # The chart's Service balances over the ready nodes.
          url: stint.default.svc.cluster.local:6390
    provider:
      kubernetes:
        rateLimitDeployment:
          container:
            env:
            - name: REDIS_AUTH
              valueFrom: {secretKeyRef: {name: stint-password, key: password}}
