// Package httplimit is net/http middleware that enforces the policies of a stint server. Applications may import it.
//
//	limits, err := client.New(client.Options{
//		Addrs: []string{"127.0.0.1:6390"},
//		Mode:  client.Open, // while the server is unreachable, requests pass
//	})
//	if err != nil {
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
// time until the whole limit is back. Only a policy that is written out has w in RateLimit-Policy.
//
// Under a leaky bucket, a request waits for its turn. If its context ends first, it gets status 503 and the
// handler does not run.
//
// # Keys of earlier releases
//
// Earlier releases stored "bearer t" or a NAT64 network as a key of its own. Such a key stays in use while it has a block
// or another override, or has usage and today's key has none. For a request with such a spelling, the middleware
// looks both keys up with INSPECT, once a second at most. If it cannot, it uses the earlier key.
//
// # Without a decision
//
// While the server is down or too slow, the client's mode says what happens:
//
//   - [client.Open]: the request passes.
//   - [client.Local]: this process decides by its share of the limit.
//   - [client.Closed]: the caller gets status 503.
//   - [client.Error], the default: the same, and the error is logged.
//
// [client.Options.OnChange] is called when this begins, after a few failures in a row, and when it ends. Use it to log an
// outage, which callers do not notice in the modes Open and Local.
//
// If the policy does not exist or the server has no memory left, requests pass in the modes Open and Local and get
// status 503 in the others, and the log says why. If the user lacks a permission, they get 503 in every mode.
//
// While the server replies, its failure modes come first: a limit that can be decided, or whose policy has FAIL closed or
// FAIL local, still denies. After full memory, a lost shard or a lost reply, the middleware gets that decision with CHECK,
// in a second round trip with its own Timeout. It applies only the client's mode if the user lacks +check, if the server is
// older than 0.4, and with [client.Options.Direct]. A request that does not run is cancelled if it has an ID.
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
