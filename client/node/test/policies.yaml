policies:
  log:
    sliding-log: {limit: 2, period: 1m}
  bucket:
    token-bucket: {capacity: 2, rate: 100/s}
  fixed:
    fixed-window: {limit: 2, period: 1m}
  sliding:
    sliding-window: {limit: 2, period: 1m}
  quota:
    calendar-window: {limit: 1000, period: month}
    history: 12
  strict:
    sliding-log: {limit: 1, period: 1s}
    ban: {after: 1, within: 1m, for: 1h}
  closed:
    sliding-log: {limit: 2, period: 1m}
    fail: closed
  jobs:
    concurrency: {limit: 1, ttl: 1m}
