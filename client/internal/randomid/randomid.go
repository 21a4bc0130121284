// Package randomid lets the middleware name a lease with an ID that the client knows to be used only once.
package randomid

// Option returns a client.Option that sets a new random ID. Package client sets this variable.
var Option func() any
