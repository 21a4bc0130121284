# Envoy checks every request with stint, through its rate limit service. The limits are in envoy-limits.yaml.
# Behind a load balancer, add xff_num_trusted_hops: 1 next to use_remote_address.
static_resources:
  clusters:
  - name: api
    connect_timeout: 5s
    type: STRICT_DNS
    load_assignment:
      cluster_name: api
      endpoints:
      - lb_endpoints:
        - endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 8000}}}
  - name: stint
    connect_timeout: 0.2s
    type: STRICT_DNS
    load_assignment:
      cluster_name: stint
      endpoints:
      - lb_endpoints:
        - endpoint: {address: {socket_address: {address: 127.0.0.1, port_value: 6382}}} # --grpc-addr
    health_checks: # a node that is stopping or cannot decide gets no requests
    - grpc_health_check: {}
      interval: 1s
      no_traffic_interval: 1s
      timeout: 1s
      healthy_threshold: 1
      unhealthy_threshold: 2
    common_lb_config: {healthy_panic_threshold: {value: 1}} # unless no node is healthy
    typed_extension_protocol_options:
      envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
        "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
        explicit_http_config: {http2_protocol_options: {}}

  listeners:
  - address: {socket_address: {address: 0.0.0.0, port_value: 8080}}
    filter_chains:
    - filters:
      - name: envoy.filters.network.http_connection_manager
        typed_config:
          "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
          stat_prefix: api
          use_remote_address: true # callers cannot spoof their address with X-Forwarded-For
          normalize_path: true # nor escape the limit for /login by /x/../login
          merge_slashes: true # or //login
          http_filters:
          - name: envoy.filters.http.ratelimit
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.ratelimit.v3.RateLimit
              domain: api
              timeout: 0.2s
              failure_mode_deny: false # Fails open. To fail closed: true
              rate_limit_service:
                transport_api_version: V3
                grpc_service: {envoy_grpc: {cluster_name: stint}}
          - name: envoy.filters.http.router
            typed_config:
              "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
          route_config:
            virtual_hosts:
            - name: api
              domains: ["*"]
              routes:
              - match: {prefix: /}
                route: {cluster: api}
              rate_limits: # the descriptors of a request
              - actions:
                - remote_address: {}
              - actions:
                - request_headers: {header_name: x-api-key, descriptor_key: api_key}
              - actions:
                - header_value_match:
                    descriptor_value: login
                    headers:
                    - {name: ":method", string_match: {exact: POST}}
                    - {name: ":path", string_match: {safe_regex: {regex: '(?i)/login([/;?].*)?'}}}
                - remote_address: {}
