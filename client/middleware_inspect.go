package client

import (
	"context"
	"errors"

	"github.com/stint-dev/stint/client/internal/inspect"
)

func init() {
	inspect.Key = func(ctx context.Context, c any, key string) (map[any]any, error) {
		return c.(*Client).inspect(ctx, key)
	}
}

func (c *Client) inspect(ctx context.Context, key string) (map[any]any, error) {
	reply, err := c.do(ctx, "INSPECT", key)
	if errors.Is(err, errNoServer) { // report the key as missing: without a server, no earlier process can have stored it
		return nil, nil
	}
	return replyAsMap(reply), err
}

// replyAsMap returns the fields of a map reply, or nil for a reply of another type.
func replyAsMap(reply any) map[any]any {
	fields, _ := reply.(map[any]any)
	if list, ok := reply.([]any); ok { // RESP2 encodes a map as an array of names and values
		fields = make(map[any]any)
		for ; len(list) > 1; list = list[2:] {
			if name, ok := list[0].(string); ok {
				fields[name] = list[1]
			}
		}
	}
	return fields
}
