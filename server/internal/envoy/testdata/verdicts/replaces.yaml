# A limit that replaces another one leaves it as it was.
domain: test
descriptors:
- key: class
  value: read
  descriptors:
  - key: user
    value: ann
    rate_limit: {name: reads, unit: second, requests_per_unit: 2}
- key: page
  value: export
  descriptors:
  - key: user
    value: ann
    rate_limit:
      replaces:
      - name: reads
      - name: nobody
      unit: second
      requests_per_unit: 4
#? 4 class=read,user=ann page=export,user=ann ok ok
#? 1 class=read,user=ann page=export,user=ann ok over
#? 2 class=read,user=ann ok
#? 1 class=read,user=ann over
