# A star stands for anything. Each value that matches has a limit of its own, unless they share one.
domain: test
descriptors:
- key: tag
  value: dev-*
  rate_limit: {unit: minute, requests_per_unit: 1}
- key: tag
  value: dev-all
  rate_limit: {unit: minute, requests_per_unit: 2}
- key: path
  value: /v*/users/*/photo
  rate_limit: {unit: minute, requests_per_unit: 1}
- key: word
  value: a*bc*bc*a
  rate_limit: {unit: hour, requests_per_unit: 0}
- key: short
  value: x*x
  rate_limit: {unit: hour, requests_per_unit: 0}
- key: file
  value: images/*
  share_threshold: true
  descriptors:
  - key: method
    rate_limit: {unit: hour, requests_per_unit: 2}
#? 1 tag=dev-1 ok
#? 1 tag=dev-1 over
#? 1 tag=dev-2 ok
#? 1 tag=dev- ok
#? 1 tag=dev- over
#? 2 tag=dev-all ok
#? 1 tag=dev-all over
#? 9 tag=dev ok
#? 1 path=/v1/users/7/photo ok
#? 1 path=/v1/users/7/photo over
#? 1 path=/v1/users//photo ok
#? 9 path=/v1/users/photo ok
#? 9 path=/v1/users/7/photos ok
#? 1 word=abcbca over
#? 1 word=a-bc-bc-a over
#? 1 word=abca ok
#? 1 word=abcbc ok
#? 1 word=abcba ok
#? 1 file=images/a.png,method=GET ok
#? 1 file=images/b.png,method=GET ok
#? 1 file=images/c.png,method=GET over
#? 1 file=images/c.png,method=PUT ok
#? 1 short=x ok
#? 1 short=xx over
