-- Adds to a fixed window what a key of the source has counted since the last import.
-- KEYS: the counter, and the receipt, which has the key's count as far as it was added.
-- ARGV: the limit, its period and the end of the window in seconds, the key's count, the least that the counter must
-- have afterwards, and 1 for a dry run.
-- Returns 1 if something was missing, and otherwise 0.
local counter, receipt = KEYS[1], KEYS[2]
local limit, period, ends, count, floor = ARGV[1], ARGV[2], ARGV[3], tonumber(ARGV[4]), tonumber(ARGV[5])

if tonumber(redis.call('TIME')[1]) >= tonumber(ends) then return 0 end -- the next window owes nothing

local added = tonumber(redis.call('GET', receipt) or 0)
local used = limit - redis.call('WINDOW', counter, limit, period, 0, 'FIXED', 'PEEK')[3]
local missing = math.max(count - added, floor - used) -- the floor restores a counter that was deleted
if missing <= 0 then return 0 end
if ARGV[6] == '1' then return 1 end

-- Full memory rejects only new keys, so once the receipt exists, nothing fails after the counter is charged.
redis.call('SET', receipt, 0, 'NX', 'EXAT', ends)
redis.call('WINDOW', counter, limit, period, string.format('%.0f', missing), 'FIXED', 'FORCE')
if count > added then redis.call('SET', receipt, ARGV[4], 'EXAT', ends) end
return 1
