-- The load of wrk, for one thread. Its arguments are a seed, and the headers that each response must have, in lower case.
local KEYS = 5000
local requests = {}
local wanted = {}
local wanted_count, worker

bare = 0 -- responses that lack a header; global, so that done can read it

function setup(thread)
  worker = thread
end

function init(args)
  math.randomseed(tonumber(args[1]))
  wanted_count = #args - 1
  for i = 2, #args do
    wanted[args[i]] = true
  end
  for i = 1, KEYS do
    requests[i] = wrk.format("GET", "/", { ["X-Api-Key"] = "user-" .. i })
  end
end

function request()
  return requests[math.random(KEYS)]
end

function response(_, headers)
  local found = 0
  for name in pairs(headers) do
    if wanted[name:lower()] then
      found = found + 1
    end
  end
  if found < wanted_count then
    bare = bare + 1
  end
end

function done(summary, latency)
  local errors = 0 -- of sockets, and statuses from 400
  for _, count in pairs(summary.errors) do
    errors = errors + count
  end
  print(string.format('{"requests": %d, "errors": %d, "bare": %d, "duration_us": %d, "p99_us": %d}',
    summary.requests, errors, worker:get("bare"), summary.duration, latency:percentile(99)))
end
