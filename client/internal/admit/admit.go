// Package admit gives package httplimit access to the unexported method Client.admit, which checks a request's
// limits. That method handles undecided limits as the server does: see docs/reference/failure-rule.md.
package admit

import "sync/atomic"

// Limit describes a request's charge against one limit.
type Limit struct {
	Policy, Key string
	Cost        int64
	Running     bool // a concurrency limit, whose lease needs an ID
	Held        bool // the request already holds this limit's lease, and takes no second one
	Fail        Fail // the same for all limits of a request

	// Response is where Func stores the server's response. It is the same for all limits of a request, and may be nil.
	Response *Response

	// Address is the client address. If it is blocked, the request is denied whatever its key. Address is empty if
	// the request has no address, or if it would equal Key.
	Address string
}

// Fail is a middleware's own failure mode, which replaces the client's Mode. It says whether a request runs after
// an outage, overload, full memory or an unknown policy. Func returns the error in either case. A known block or
// ban still denies, a decision by a server's failure mode stands, and no other error lets a request run.
type Fail uint8

// The values of Fail.
const (
	FailUnset Fail = iota // the client's Mode applies, or else each policy's failure mode
	FailOpen
	FailClosed
)

// ReasonUnknownPolicy is the Reason of the allowed Result that Func returns for a limit whose policy is unknown.
// That limit was not checked, and has no numbers for the headers.
const ReasonUnknownPolicy = "unknown"

// Func holds the method expression (*client.Client).admit, and is set by package client. It is declared as any,
// because naming its type would cause an import cycle.
//
// The method returns (all Result, each []Result, release func(), err error). all.Allowed says whether the request
// may run, even after an error. each is either nil, which comes with an error, or has a Result for every limit.
//
// If each and err are both set, err is an ErrUnknownPolicy, and the unknown limits have failed open. The other
// limits were checked as usual: their Results deny, hold leases, can be refunded and give the headers, and all
// combines only them.
var Func any

// Hold holds the method expression (*client.Client).holdRequestLease, in the same way as Func.
var Hold any

// Watch makes a *client.Client learn a policy's failure mode in the background, and keep it current until Close.
// A middleware without a Fail calls Watch for each of its policies when it is made. Watch does not block, and
// ignores a tier. Package client sets this variable.
var Watch func(client any, policy string)

// Shared returns the storage for the state that all middleware of a *client.Client shares. Package client sets this
// variable.
var Shared func(client any) *atomic.Value
