# A value of its own comes before any value, and 0 lets nobody in.
domain: test
descriptors:
- key: remote_address
  rate_limit: {unit: second, requests_per_unit: 3}
- key: remote_address
  value: 192.0.2.66
  rate_limit: {unit: second, requests_per_unit: 0}
- key: database
  value: orders
  rate_limit: {unit: SECOND, requests_per_unit: 1}
#? 3 remote_address=192.0.2.1 ok
#? 2 remote_address=192.0.2.1 over
#? 3 remote_address=192.0.2.2 ok
#? 1 remote_address=192.0.2.66 over
#? 1 database=orders ok
#? 1 database=orders over
#? 9 database=users ok
#? 9 something=else ok
