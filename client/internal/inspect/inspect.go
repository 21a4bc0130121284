// Package inspect lets the middleware send INSPECT through a client. The client's public API has no method for that
// command.
package inspect

import "context"

// Key returns the fields of INSPECT's reply for a stored key, or no fields if the key is unused. client must be a
// *client.Client. No failure mode applies, because the call is not a check. Package client sets this variable.
var Key func(ctx context.Context, client any, key string) (fields map[any]any, err error)
