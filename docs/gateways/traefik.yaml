# Traefik checks every request with stint. This is a file for its file provider.
http:
  routers:
    api:
      rule: PathPrefix(`/`)
      middlewares: [stint]
      service: api
  middlewares:
    stint:
      forwardAuth:
        address: http://127.0.0.1:6380/check
        trustForwardHeader: false # callers cannot spoof their address with X-Forwarded-For
  services:
    api:
      loadBalancer:
        servers:
        - url: http://127.0.0.1:8000
