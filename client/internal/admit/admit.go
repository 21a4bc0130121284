// Package admit lets the middleware check a request by the server's failure rule, for which the client's API has no method.
package admit

import "sync/atomic"

// Limit is what a request takes from one limit.
type Limit struct {
	Policy, Key string
	Cost        int64
	Running     bool // it takes a lease, which needs an ID
	Held        bool // the request has that lease already, and takes no other

	// Address is the client's, whose block denies the request whatever its key. It is empty if there is none, or if it is Key.
	Address string
}

// Func is the method admit of client.Client as a function. Package client sets this variable, and so its type, which has
// types of that package, cannot be named here.
var Func any

// Shared returns the place for what all middleware of a *client.Client has in common. Package client sets this variable.
var Shared func(client any) *atomic.Value
