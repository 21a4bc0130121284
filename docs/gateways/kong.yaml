# Kong keeps the counters of its rate limits in stint, in place of Redis.
_format_version: "3.0"
services:
- name: api
  url: http://127.0.0.1:3000 # your API. Kong itself listens on 8000
  routes:
  - name: api
    paths: [/]
  plugins:
  - name: rate-limiting
    config:
      minute: 100
      limit_by: header
      header_name: X-Api-Key
      policy: redis
      fault_tolerant: true # Fails open. To fail closed: false
      redis:
        host: 127.0.0.1 # for a cluster, a TCP load balancer in front of the nodes
        port: 6390
        # password: SECRET # stint requires one on any address but loopback
        timeout: 1000 # ms, twice stint's --decision-timeout
