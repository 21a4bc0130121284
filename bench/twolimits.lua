-- A sliding log and a sliding window counter in one decision on Redis: one round trip,
-- the server's own clock, and neither limit charged when one of them denies.
--
-- KEYS log (a list of times, oldest first), window (a hash)
-- ARGV the log's limit and period (ms), the window's limit and period (ms)
-- Replies allowed, and for each limit the remaining units and the wait (ms) until it has
-- one more. Those are r and t of the RateLimit header, and t is a denial's Retry-After.
local log, window = KEYS[1], KEYS[2]
local logLimit, logPeriod = tonumber(ARGV[1]), tonumber(ARGV[2])
local limit, period = tonumber(ARGV[3]), tonumber(ARGV[4])

local clock = redis.call('TIME')
local now = clock[1] * 1000 + math.floor(clock[2] / 1000)

local oldest = tonumber(redis.call('LINDEX', log, '0'))
while oldest and oldest <= now - logPeriod do
  redis.call('LPOP', log)
  oldest = tonumber(redis.call('LINDEX', log, '0'))
end
local logged = oldest and redis.call('LLEN', log) or 0

local start = now - now % period
local left = start + period - now
local state = redis.call('HMGET', window, 'start', 'previous', 'current')
local storedStart = tonumber(state[1])
local previous, current = 0, 0
if storedStart == start then
  previous, current = tonumber(state[2]), tonumber(state[3])
elseif storedStart == start - period then
  previous = tonumber(state[3])
end
local weighted = math.ceil(previous * left / period)

local allowed = 0
if logged < logLimit and weighted + current < limit then
  allowed, logged, current, oldest = 1, logged + 1, current + 1, oldest or now
  redis.call('RPUSH', log, now)
  redis.call('PEXPIRE', log, ARGV[2])
  if storedStart == start then
    redis.call('HINCRBY', window, 'current', '1')
  else
    redis.call('HSET', window, 'start', start, 'previous', previous, 'current', '1')
    redis.call('PEXPIRE', window, left + period)
  end
end

local logWait, wait = oldest and oldest + logPeriod - now or 0, 0
if weighted > 0 then
  wait = left - math.floor((weighted - 1) * period / previous)
elseif current > 0 then
  wait = left + period - math.floor((current - 1) * period / current)
end
return {allowed, logLimit - logged, logWait, limit - weighted - current, wait}
