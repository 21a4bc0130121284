# A descriptor of the request has as many entries as the levels that it matches. Of several, each counts by itself.
domain: test
descriptors:
- key: kind
  value: newsletter
  descriptors:
  - key: to
    rate_limit: {unit: day, requests_per_unit: 2}
- key: to
  rate_limit: {unit: day, requests_per_unit: 4}
#? 2 kind=newsletter,to=ann to=ann ok ok
#? 2 kind=newsletter,to=ann to=ann over ok
#? 2 to=ann ok
#? 1 to=ann over
#? 1 kind=newsletter,to=ann to=ann over over
#? 2 kind=newsletter,to=bob ok
#? 1 kind=newsletter,to=bob over
#? 9 kind=newsletter ok
#? 9 kind=invoice,to=ann ok
#? 9 to=eve,kind=newsletter ok
#? 4 to=eve ok
#? 1 to=eve over
