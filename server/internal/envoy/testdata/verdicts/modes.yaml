# Unlimited, and limits that only watch. Quotas refuse when all of the request are spent.
domain: test
descriptors:
- key: directory
  rate_limit: {unlimited: true}
- key: service
  descriptors:
  - key: user
    value: ann
    shadow_mode: true
    rate_limit: {unit: second, requests_per_unit: 1}
  - key: user
    value: bob
    rate_limit: {unit: second, requests_per_unit: 2}
- key: off
  shadow_mode: true
  rate_limit: {unit: second, requests_per_unit: 0}
- key: quota
  value: a
  quota_mode: true
  rate_limit: {unit: minute, requests_per_unit: 1}
  metadata: {anything: [goes, {here: 1}]}
- key: quota
  value: b
  quota_mode: true
  rate_limit: {unit: minute, requests_per_unit: 2}
#? 9 directory=x ok
#? 9 service=auth,user=ann ok
#? 2 service=auth,user=bob ok
#? 1 service=auth,user=bob over
#? 2 off=x ok
#? 1 quota=a quota=b ok ok
#? 1 quota=a quota=b over ok
#= ok
#? 1 quota=a quota=b over over
#= over
#? 1 quota=a over
#= over
