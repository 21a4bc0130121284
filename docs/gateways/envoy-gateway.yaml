# Envoy Gateway keeps the counters of its rate limits in stint, in place of Redis:
#
#   helm upgrade eg oci://docker.io/envoyproxy/gateway-helm -n envoy-gateway-system --reuse-values -f envoy-gateway.yaml
#
# The limits are in BackendTrafficPolicy objects, as always.
config:
  envoyGateway:
    rateLimit:
      timeout: 200ms
      failClosed: false # Fails open. To fail closed: true
      backend:
        type: Redis
        redis:
          url: stint.default.svc.cluster.local:6390
    provider:
      kubernetes:
        rateLimitDeployment:
          container:
            env:
            - name: REDIS_AUTH
              valueFrom: {secretKeyRef: {name: stint, key: password}} # what is in stint's --requirepass-file
