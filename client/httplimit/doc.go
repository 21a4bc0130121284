// Package httplimit is net/http middleware that enforces the policies of a stint server. Applications may import it.
//
//	limits, err := client.New(client.Options{
//		Addrs: []string{"127.0.0.1:6390"},
//		Mode:  client.Policy,   // in an outage, each limit follows its policy's failure mode
//		Retry: 5 * time.Second, // limits hold through a failover or a restart
//	})
//	if err != nil {
//		log.Fatal(err)
//	}
//	err = limits.Require(ctx, "api")
//	if errors.Is(err, client.ErrUnavailable) {
//		log.Print("starting without stint: ", err)
//	} else if err != nil {
//		log.Fatal(err)
//	}
//	limited := httplimit.New(limits, "api", httplimit.Header("X-Api-Key"))
//	log.Fatal(http.ListenAndServe(":8000", limited(handler)))
//
// The policy api says what is allowed. This one allows a burst of 20 requests, and 100 a minute after that:
//
//	stint call POLICY SET api 20 100/m
//
// To try a policy out, put SHADOW at its end: it counts, but lets everybody pass.
//
// # The response to a denied request
//
//	HTTP/1.1 429 Too Many Requests
//	Cache-Control: no-store
//	Content-Type: application/problem+json
//	Ratelimit: "api";r=0;t=1
//	Ratelimit-Policy: "api";q=20
//	Retry-After: 1
//
//	{"type":"https://iana.org/assignments/http-problem-types#quota-exceeded","title":"Too many requests",
//	"status":429,"detail":"You have reached your limit. Try again in 1 second.","violated-policies":["api"]}
//
// [Fields] chooses other header fields, and [Refuse] writes another response.
//
// # What an allowed caller gets
//
// In RateLimit, t is the seconds until the next unit is available. For a named policy, a sliding window or a
// sliding log, the middleware looks that up in a second round trip when no unit is left; before that, t is the
// time until the whole limit is back. Only an inline limit has w in RateLimit-Policy.
//
// Under a leaky bucket, a request waits for its turn. If its context ends first, it gets status 503 and the
// handler does not run.
//
// # The client's address
//
// A request without a key is counted under its peer's address. So if you run behind proxies, list them even if
// your key is not an address:
//
//	key := httplimit.Header("X-Api-Key").Or(httplimit.Address("10.0.0.0/8"))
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
// returns an address, a CORS layer runs after the limiter, or preflights reach handlers.
//
// # Layers
//
// A request that meets the same client, policy and key in nested layers is charged once, at the highest cost, and takes
// one lease. Under another tier it is checked again, but pays only the difference. Its response has one RateLimit item
// for each policy, the latest.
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
// A preflight that gets to the middleware is free if a CORS layer or a router answers it, and charged if a handler does.
// A router's response is a status such as 405. A CORS layer, such as rs/cors or gorilla/handlers, responds with CORS
// headers and no body. The middleware can mistake a handler that responds without a body for a CORS layer, and charge
// nothing. That happens in frameworks such as Gin and Echo, or when a CORS layer inside the limiter passes preflights on.
//
// # Keys of earlier releases
//
// Earlier releases stored some keys in a non-canonical form, such as "bearer t" for "Bearer t", or a NAT64 network. Such
// a legacy key stays in use while it outranks the canonical key: a block ranks highest, then another override, a ban, and
// usage. The middleware looks the keys up with INSPECT, and caches the result for a second. If a lookup fails and
// nothing is cached, it uses the legacy key.
//
// # Without a decision
//
// While the server is down or too slow, the client's mode says what happens:
//
//   - [client.Policy]: status 503 if the policy is known to have FAIL closed or FAIL local, if the server is overloaded,
//     or if it rejects the password. Otherwise the request passes.
//   - [client.Open]: the request passes.
//   - [client.Local]: this process decides by its share of the limit.
//   - [client.Closed]: the caller gets status 503.
//   - [client.Error], the default: the same, and the error is logged.
//
// In every mode, a key or an address that this client has seen blocked stays denied.
//
// [client.Options.OnChange] is called when a few failures in a row open the circuit breaker, and when it closes. Use it
// to log an outage, which callers do not notice in the modes Open and Local.
//
// If the policy does not exist or the server has no memory left, requests pass if they fail open or local and get
// status 503 if not, and the log says why. If the user lacks a permission, they get 503 in every mode.
//
// While the server replies, its failure modes take precedence over the client's. A limit can still deny a request if
// the server can decide it, or if its policy has FAIL closed or FAIL local. When the server reports full memory, a lost
// shard or an unknown outcome, the middleware gets that decision with CHECK, in a second round trip with its own Timeout.
// Only the client's mode applies if the user lacks +check, or with [client.Options.Direct]. If a request does not run,
// any charges made under its request ID are cancelled.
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
