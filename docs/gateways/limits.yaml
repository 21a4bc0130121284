# stint apply limits.yaml
# A request is allowed only if every rule that matches it allows it.
rules:
- name: key
  key: header:X-Api-Key # stint stores only the hash of a credential
  no-key: pass
  limit: token-bucket 20 100/m
- name: address # also limits callers that invent API keys
  key: ip
  limit: token-bucket 200 1000/m
- name: login
  match:
    method: POST
    path: ^/login(\.[^/]*)?$ # also /login.json, which runs the same handler in Rails
  key: ip
  limit: sliding-log 5 1m
  fail: closed # deny logins while stint responds but cannot decide
