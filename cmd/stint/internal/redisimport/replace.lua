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

-- A set sorts its integers until it gets another member. If that has changed the order of a set that Redis can keep
-- as a listpack, write it again behind a placeholder, which is longer than any member and no integer.
if write == 'SADD' and #ARGV - 4 <= 128 then
  local members = table.concat(ARGV, ' ', 5)
  if #members <= 128 * 65 and table.concat(redis.call('SMEMBERS', key), ' ') ~= members then
    local placeholder = members .. ' '
    redis.call('DEL', key)
    redis.call('SADD', key, placeholder, unpack(ARGV, 5))
    redis.call('SREM', key, placeholder)
  end
end
if expiry ~= '-1' then redis.call('PEXPIREAT', key, expiry) end
return 1
