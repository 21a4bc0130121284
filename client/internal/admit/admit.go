// Package admit lets the middleware check a request by the server's failure rule, for which the client's API has no method.
package admit

// Limit is what a request takes from one limit.
type Limit struct {
	Policy, Key string
	Cost        int64
	Running     bool // it takes a lease, which needs an ID
}

// Func is the method admit of client.Client as a function. Package client sets this variable, and so its type, which has
// types of that package, cannot be named here.
var Func any
