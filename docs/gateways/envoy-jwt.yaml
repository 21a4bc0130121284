# These filters verify a JWT, and pass its claims sub and plan to stint as X-User and X-Plan.
# Put them into envoy.yaml in place of both ratelimit filters, and keep use_remote_address. They call /check, so point the
# cluster stint at --http-addr and remove its gRPC health check.
#
# To use Envoy's rate limit service instead, keep the first two filters and the ratelimit filters, and make descriptors
# of the two headers with request_headers actions.
- name: envoy.filters.http.header_mutation   # a route's request_headers_to_remove would run too late
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.filters.http.header_mutation.v3.HeaderMutation
    mutations: {request_mutations: [{remove: x-user}, {remove: x-plan}]}
- name: envoy.filters.http.jwt_authn
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.filters.http.jwt_authn.v3.JwtAuthentication
    providers:
      issuer:
        issuer: https://issuer.example
        audiences: [api]
        local_jwks: {filename: /etc/envoy/jwks.json}
        claim_to_headers:
        - {claim_name: sub, header_name: x-user}
        - {claim_name: plan, header_name: x-plan}
    rules: [{match: {prefix: /}, requires: {provider_name: issuer}}]
- name: envoy.filters.http.ext_authz
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
    failure_mode_allow: true   # Fails open, even for a rule with fail: closed, whose 503 is an error to Envoy. To fail closed: false
    allowed_headers: {patterns: [{exact: x-user}, {exact: x-plan}, {exact: x-forwarded-for}]}
    http_service:
      server_uri: {uri: "http://stint", cluster: stint, timeout: 1s}   # twice stint's --decision-timeout
      path_prefix: /check
      authorization_response:
        allowed_client_headers_on_success: {patterns: [{prefix: ratelimit}]}
