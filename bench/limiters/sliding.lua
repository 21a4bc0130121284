-- A sliding log in a sorted set. Replies how many requests the window held before this one.
-- KEYS[1] log; ARGV start of the window, now
redis.call('ZREMRANGEBYSCORE', KEYS[1], '-inf', ARGV[1])
local count = redis.call('ZCARD', KEYS[1])
if count < 1000000 then
  redis.call('ZADD', KEYS[1], ARGV[2], ARGV[2])
  redis.call('PEXPIRE', KEYS[1], 3600000)
end
return count
