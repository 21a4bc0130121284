# Traefik checks every request with stint. This is a file for its file provider, and the limits are in limits.yaml.
#
# Traefik adds the token to the caller's request, and removes it after the check. A denied request keeps it, so put no
# errors middleware before stint, and keep X-Stint-Token out of access logs.
#
# Behind a load balancer, list its addresses twice, or all callers share one limit:
#
#   traefik --entryPoints.web.forwardedHeaders.trustedIPs=10.0.0.0/24
#   stint --trusted-proxies 10.0.0.0/24
http:
  routers:
    api:
      rule: PathPrefix(`/`)
      middlewares: [stint]
      service: api
  middlewares:
    stint:
      chain:
        middlewares: [stint-before, stint-check, stint-after]
    stint-before:
      headers:
        customRequestHeaders:
          X-Stint-Token: SECRET # what is in stint's --http-token-file, if it has one
          # Removed, because a load balancer passes them on from callers, who could escape a rule.
          # Your API must therefore read Host instead of X-Forwarded-Host.
          X-Forwarded-Host: ""
          X-Forwarded-Method: ""
          X-Forwarded-Uri: ""
          # With forwardBody below, and only then, make this "0": it tells stint that a check without a body is of an empty request.
          X-Forwarded-Content-Length: ""
    stint-check:
      forwardAuth:
        address: http://127.0.0.1:6380/check # for a cluster, a TCP load balancer in front of the nodes
        trustForwardHeader: true # only from trustedIPs: the entry point drops the X-Forwarded-For of others
        # If a rule has "cost: header:Content-Length", add these lines. Traefik tells the length only by sending the body,
        # which it holds in memory. It rejects a body of more than maxBodySize bytes. Also see X-Forwarded-Content-Length above.
        #     forwardBody: true
        #     maxBodySize: 10485760
    stint-after:
      headers:
        customRequestHeaders:
          X-Stint-Token: "" # the API must not get it
  services:
    api:
      loadBalancer:
        servers:
        - url: http://127.0.0.1:8000
