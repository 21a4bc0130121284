-- Raises a fixed window to a count, and never lowers it, so that it can be repeated.
-- ARGV: the limit, its period and the start of the window in seconds, the count, and 1 for a dry run.
-- Returns 1 if the window had counted less, and otherwise 0.
local limit, period = ARGV[1], ARGV[2]

if tonumber(redis.call('TIME')[1]) >= ARGV[3] + period then return 0 end -- the next window owes nothing

local remaining = redis.call('WINDOW', KEYS[1], limit, period, 0, 'FIXED', 'PEEK')[3]
local missing = ARGV[4] - (limit - remaining)
if missing <= 0 then return 0 end
if ARGV[5] ~= '1' then
  redis.call('WINDOW', KEYS[1], limit, period, string.format('%.0f', missing), 'FIXED', 'FORCE')
end
return 1
