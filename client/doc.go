// Package client is the Go client of stint: it checks requests against the rate limits of a server, a cluster or an
// embedded server. Applications may import it.
//
//	limits, err := client.New(client.Options{Addrs: []string{"127.0.0.1:6390"}})
//	if err != nil {
//		log.Fatal(err)
//	}
//	defer limits.Close()
//	err = limits.Require(ctx, "api")
//	if err != nil { // a mistake; an outage is only logged
//		log.Fatal(err)
//	}
//
//	result, err := limits.Limit(ctx, "api", "alice")
//	switch {
//	case err != nil:
//		return err // ErrUnavailable after 5 s of an outage, a wrong call, or ctx is over
//	case !result.Allowed:
//		return fmt.Errorf("too many requests: try again in %v", result.RetryAfter)
//	}
//
// Package httplimit is HTTP middleware on top of it.
//
// The client is a thin layer over go-redis that adds the handling of failures:
//
//   - Each check is retried for Options.Retry, so limits hold through a failover or a restart.
//     Concurrent checks share round trips.
//   - A command that may have been applied is resent only if it is idempotent, so that it is not counted twice.
//     Checks are idempotent, because each gets an ID.
//   - Without a decision, a check returns ErrUnavailable, unless Options.Mode sets a failure mode.
//   - After some failures in a row a circuit breaker opens, and the failure mode
//     applies without a request to the server.
//   - A final cost or a cancellation is queued during an outage, and resent until its receipt expires. Call Close
//     before the process exits, which flushes that queue.
//
// A Client may be used from any number of goroutines. Make one for the whole
// process.
//
// # Source files
//
//	client.go, options.go  New, Close and Options
//	check*.go              Throttle, Limit and the other checks: their options, commands and results
//	lease*.go              Lease, Acquire, Renew, Release and Hold
//	send*.go               sending a command: timeouts, retries, failover, the kinds of failures and the circuit breaker
//	errors.go              the errors that callers get
//	fallback*.go           the failure modes, and the policies and blocks that they remember
//	settlement*.go         final costs and cancellations: the state machine, Settle, and the queue for outages
//	borrow_wiring.go       Options.Borrow, on top of package borrow
//	direct*.go             Options.Direct: an embedded server without a connection
//	middleware_*.go        the unexported calls for package httplimit
//	internal/conn          dialling, and pipelines that concurrent calls share
//	internal/reply         the kinds of error replies
//
// Each other file is named after its call, such as reserve.go and grant.go.
package client
