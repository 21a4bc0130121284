-- Writes a whole key with its expiry, unless stint has changed it since it was read.
-- ARGV: the expiry and the checksum that it had, its new expiry, the command that writes it, and that command's arguments.
local key, expiry, write = KEYS[1], ARGV[3], ARGV[4]

local had = redis.call('PEXPIRETIME', key)
if had ~= -2 then
  if had ~= tonumber(ARGV[1]) then return 0 end
  local kind, words = redis.call('TYPE', key).ok
  if kind == 'string' then words = {redis.call('GET', key)}
  elseif kind == 'hash' then words = redis.call('HGETALL', key)
  elseif kind == 'list' then words = redis.call('LRANGE', key, 0, -1)
  elseif kind == 'set' then words = redis.call('SMEMBERS', key)
  elseif kind == 'zset' then words = redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')
  else return 0 end
  if redis.sha1hex(kind .. '\0' .. table.concat(words, '\0')) ~= ARGV[2] then return 0 end
end

if write == 'SET' then
  if expiry == '-1' then redis.call('SET', key, ARGV[5]) else redis.call('SET', key, ARGV[5], 'PXAT', expiry) end
  return 1
end
redis.call('DEL', key)
redis.call(write, key, unpack(ARGV, 5))
if expiry ~= '-1' then redis.call('PEXPIREAT', key, expiry) end
return 1
