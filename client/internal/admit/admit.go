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

	// Address is the client address. If it is blocked, the request is denied whatever its key. Address is empty if
	// the request has no address, or if it would equal Key.
	Address string
}

// Func holds the method expression (*client.Client).admit, and is set by package client. It is declared as any,
// because naming its type would cause an import cycle.
var Func any

// Hold holds the method expression (*client.Client).holdRequestLease, in the same way as Func.
var Hold any

// Shared returns the storage for the state that all middleware of a *client.Client shares. Package client sets this
// variable.
var Shared func(client any) *atomic.Value
