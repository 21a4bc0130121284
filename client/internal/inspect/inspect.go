// Package inspect lets the middleware send INSPECT through a client, for which the client's API has no method.
package inspect

import "context"

// Key returns the fields that INSPECT replies for a stored key, and none if the key is unused. client is a
// *client.Client, whose package sets this variable. The call is no decision, so no failure mode answers it.
var Key func(ctx context.Context, client any, key string) (fields map[any]any, err error)
