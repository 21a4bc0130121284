-- http-request lua.stint checks a request with stint, and sends the response if it is denied.
core.register_action("stint", {"http-req"}, function(txn)
  local headers = {}
  local count = 0
  for name, values in pairs(txn.http:req_get_headers()) do
    headers[name] = {}
    for i = 0, #values do -- HAProxy counts from 0
      table.insert(headers[name], values[i])
      count = count + 1
    end
  end
  if count > 90 then -- the check adds headers, and more than tune.http.maxhdr (101) crash HAProxy's HTTP client
    return
  end
  local unframed = {txn:get_var("txn.body_length") or ""} -- see haproxy.cfg
  headers["x-forwarded-content-length"] = headers["transfer-encoding"] or headers["content-length"] or unframed -- a number, or "chunked"
  for _, name in ipairs({"connection", "content-length", "expect", "transfer-encoding", "upgrade"}) do
    headers[name] = nil
  end
  headers["x-forwarded-for"] = headers["x-forwarded-for"] or {}
  table.insert(headers["x-forwarded-for"], txn.f:src()) -- stint trusts the last one only
  headers["x-forwarded-host"] = headers["host"]
  headers["x-forwarded-method"] = {txn.f:method()}
  headers["x-forwarded-uri"] = {txn.f:pathq()}

  local url = "http://stint/check?" .. txn.f:uuid() -- haproxy.cfg detects a resend by this ID
  local response = core.httpclient():get({url = url, dst = "abns@stint", headers = headers})
  if response.status < 300 then
    txn:set_var("txn.allowed", true)
    for _, name in ipairs({"ratelimit", "ratelimit-policy"}) do
      if response.headers[name] then
        txn:set_var("txn." .. name:gsub("-", "_"), response.headers[name][0])
      end
    end
    return
  end

  local reply = txn:reply({status = response.status, body = response.body})
  for name, values in pairs(response.headers) do
    if name ~= "connection" and name ~= "content-length" and name ~= "transfer-encoding" then
      for i = 0, #values do
        reply:add_header(name, values[i])
      end
    end
  end
  txn:done(reply)
end)
