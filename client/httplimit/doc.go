// Package httplimit is net/http middleware that enforces the policies of a stint server. Applications may import it.
//
//	limits, err := client.New(client.Options{Addrs: []string{"127.0.0.1:6390"}})
//	if err != nil {
//		log.Fatal(err)
//	}
//	defer limits.Close()
//	limited := httplimit.New(limits, "api", httplimit.SecretHeader("X-Api-Key"))
//	log.Print(http.ListenAndServe(":8000", limited(handler)))
//
// The policy api says what is allowed. This one allows a burst of 20 requests, and 100 a minute after that:
//
//	stint call POLICY SET api 20 100/m
//
// To try a policy out, put SHADOW at its end: it counts, but lets everybody pass. To stop the program at its
// start if a policy is misspelt, call [client.Client.Require].
//
// One middleware can check several limits, and choose a tier by the caller's plan:
//
//	limited := httplimit.New(limits, "user", user, httplimit.Tier(plan), httplimit.And("org", org))
//
// # Keys
//
// A [Key] says who is counted. Take it from the authenticated identity, or use [Address], [Header] or [SecretHeader].
// The server stores keys and shows them to operators, so a credential needs [SecretHeader] or [SecretCookie], which
// hash it. The packages for Python and Node derive the same keys from addresses and headers.
//
// # The response to a denied request
//
//	HTTP/1.1 429 Too Many Requests
//	Cache-Control: no-store
//	Content-Type: application/problem+json
//	Ratelimit: "api";r=0;t=1
//	Ratelimit-Policy: "api";q=20;w=12
//	Retry-After: 1
//
//	{"type":"https://iana.org/assignments/http-problem-types#quota-exceeded","title":"Too many requests",
//	"status":429,"detail":"You have reached your limit. Try again in 1 second.","violated-policies":["api"],
//	"allowed":false,"limits":[{"policy":"api","limit":20,"remaining":0,"reset_ms":12000,"granted":0,"reason":"quota"}]}
//
// The middleware sends CHECK, and copies the status, header fields and body from the server's reply, as the packages
// for Python and Node do. [Fields] chooses other header fields, and [Refuse] writes another response.
//
// # What an allowed caller gets
//
// In RateLimit, t is the seconds until the next unit is available.
//
// The middleware renders the response by itself if the user lacks +check, and for a request that this process decides:
// from a loan, in mode [client.Local], or with [client.Options.Direct] to a single server. A named policy then has no w in
// RateLimit-Policy. While units are left, its t is the time until the whole limit is back.
//
// Under a leaky bucket, a request waits for its turn. If its context ends first, it gets status 503 and the
// handler does not run.
//
// # The client's address
//
// A request without a key is counted under its peer's address. So if you run behind proxies, list them even if
// your key is not an address:
//
//	key := httplimit.SecretHeader("X-Api-Key").Or(httplimit.Address("10.0.0.0/8"))
//
// If the client's address or its network is blocked under a policy, the request is denied whatever its key.
// The address's other overrides do not apply to a key.
//
// The client's address comes from the first of these sources that applies:
//
//   - the middleware's first [Address] or [Network] key that lists proxies, even inside [Key.Or] or [Combine]
//   - a [Header] key with a name like X-Real-Ip, unless the peer has a public address
//   - RemoteAddr
//
// Each of these signs of a wrong setup is logged by log/slog once per client, with the fix: a request has no
// address, the address looks like a proxy's, a public peer names the address in a header, a key function of yours
// returns another address than the client's, a preflight reaches the limiter, or a handler with a refund or a lease
// writes nothing.
//
// # Layers
//
// A request that meets the same client, policy and key in nested layers is charged once, at the highest cost, and takes
// one lease. Under another tier it is checked again, but pays only the difference. Its response has one RateLimit item
// for each counter, the latest.
//
// Layers identify a request by its context, its Header map and its RequestURI. A subrequest that differs in one of them pays
// for itself. A handler that passes on its own request, or a shallow copy, pays again for each further time that it
// enters a layer with the same policies.
//
// The handler gets a shallow copy of the request. If that has changed when the handler ends, it is copied back, so that
// outer code sees its Pattern, path values, forms and context.
//
// # Browsers
//
// Wrap the limiter in your CORS layer, as in cors(limited(handler)). Then the layer answers preflights, and lets a page
// read a denial. The middleware adds Retry-After and its other fields to Access-Control-Expose-Headers, but never allows
// an origin.
//
// A preflight that reaches the middleware is checked and charged like any other request.
//
// # Without a decision
//
// A check is retried through a failover: see [client.Options.Retry]. If no node decides it in that time, the first of
// these settings that is given applies:
//
//   - the middleware's option [Fail]
//   - the client's [client.Options.Mode]
//   - the failure mode of each policy
//
// In the last case, the caller gets status 503 if a policy has FAIL closed or FAIL local, or if the server is overloaded
// or rejects the password. Otherwise the request passes. The client learns those modes in the background as soon as the
// middleware is made, and again every 10 s. A policy whose mode it has never learned fails open, so give a security
// limit Fail(client.Closed).
//
// Whatever the settings are, a key or an address that this client has seen blocked stays denied. A missing permission
// and a closed client give status 503.
//
// If a policy does not exist, the log says so, and the request's other limits still apply. The same settings say whether
// the unknown policy lets the request pass. If it does not, nothing is charged.
//
// While the server replies, its failure modes take precedence. A limit can still deny a request if the server can
// decide it, or if its policy has FAIL closed or FAIL local. With full memory or a lost shard, only the settings above
// apply if the user lacks +check, or with [client.Options.Direct] to a single server. If a request does not run, any
// charges made under its request ID are cancelled.
//
// [client.Options.OnChange] is called when a few failures in a row open the circuit breaker, and when it closes.
//
// # Without a server
//
// A client without an address decides by itself, which is enough for one process, and for tests:
//
//	limits, err := client.New(client.Options{
//		Mode:     client.Local,
//		Policies: map[string]string{"api": "20 100/m"},
//	})
package httplimit
