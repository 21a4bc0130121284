# These filters verify a JWT, and pass its claims sub and plan to stint as X-User and X-Plan.
# Put them into envoy.yaml in place of both ratelimit filters, and keep use_remote_address. They call /check, whose rules
# are in limits.yaml, so make three changes in the cluster stint:
#
# - Give every endpoint the port of its --http-addr: 6380, and for three nodes also 6480 and 6580.
# - Replace "grpc_health_check: {}" with "http_health_check: {path: /healthcheck}".
# - Delete typed_extension_protocol_options. Over HTTP/2, a caller can break the check with large headers or a malformed
#   path, and the request then fails open.
#
# For three nodes, uncomment the lines that are marked "cluster".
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
        subjects: {safe_regex: {regex: '[^[:cntrl:] ]([^[:cntrl:]]*[^[:cntrl:] ])?'}}   # a sub that fits into a header, or 401
        forward: true   # your API gets Authorization too
        local_jwks: {filename: /etc/envoy/jwks.json}
        claim_to_headers:
        - {claim_name: sub, header_name: x-user}
        - {claim_name: plan, header_name: x-plan}
    rules: [{match: {prefix: /}, requires: {provider_name: issuer}}]
- name: envoy.filters.http.ext_authz
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.filters.http.ext_authz.v3.ExtAuthz
    failure_mode_allow: true   # Fails open, even for a rule with fail: closed, whose 503 is an error to Envoy. To fail closed: false
    allowed_headers: {patterns: [{safe_regex: {regex: '.*'}}]}   # a rule may read any header
    disallowed_headers:
      patterns:
      - exact: x-forwarded-content-length   # callers could choose their cost
      - exact: upgrade   # the check of a WebSocket is an ordinary request
    encode_raw_headers: true   # or Envoy joins a repeated header into one value, which would be a new key
    http_service:
      server_uri: {uri: "http://stint", cluster: stint, timeout: 1s}   # twice stint's --decision-timeout
      #cluster retry_policy:
      #cluster   retry_on: connect-failure # and nothing else: a check that is sent again may be charged twice
      #cluster   num_retries: 2
      #cluster   retry_back_off: {base_interval: 0.001s, max_interval: 60s} # max_interval is also the timeout of a try
      #cluster   host_selection_retry_max_attempts: 3
      #cluster   retry_host_predicate:
      #cluster   - name: previous_hosts
      #cluster     typed_config: {"@type": type.googleapis.com/envoy.extensions.retry.host.previous_hosts.v3.PreviousHostsPredicate}
      path_prefix: /check
      authorization_request:
        headers_to_add:
        - {key: x-stint-token, value: SECRET}   # what is in stint's --http-token-file, if it has one
        # The length of the body, for rules that charge by it. "chunked" means that it has none, and gets 411 under such a rule.
        - key: x-forwarded-content-length
          value: "%CEL('content-length' in request.headers ? request.headers['content-length'] : request.method in ['GET', 'HEAD', 'DELETE', 'OPTIONS'] ? '' : 'chunked')%"
      authorization_response:
        allowed_client_headers_on_success: {patterns: [{prefix: ratelimit}]}
