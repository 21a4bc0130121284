# Every release with --rules must load this file. Each limit allows 3 requests.
rules:
- {name: by-address, match: {path: /address}, limit: fixed-window 3 1d}
- {name: by-key, match: {path: /key}, key: "header:X-Api-Key", limit: token-bucket 3 1/d}
- {name: by-policy, match: {path: /policy}, key: "header:X-Api-Key", policy: three}
- {name: by-token, match: {path: /token}, key: "header:Authorization", limit: token-bucket 3 1/d}
- {name: by-token-policy, match: {path: /token-policy}, key: "header:Authorization", policy: three}
- {name: by-real-ip, match: {path: /real-ip}, key: "header:X-Real-Ip", policy: three}
