package tools

import (
	"context"
	"fmt"
	"slices"

	"github.com/stint-dev/stint/server/operate"
	"github.com/stint-dev/stint/server/resp"
)

// configCachingServer wraps a Server and caches its replies to POLICY and RULES. This saves round trips when a
// key's name is resolved several times. Use it only in commands that do not change policies or rules.
type configCachingServer struct {
	operate.Server
	replies map[string]resp.Reply // keyed by the quoted command
}

func newConfigCachingServer(s operate.Server) *configCachingServer {
	return &configCachingServer{s, map[string]resp.Reply{}}
}

// Do implements operate.Server.
func (c *configCachingServer) Do(ctx context.Context, commands ...[]string) ([]resp.Reply, error) {
	replies := make([]resp.Reply, len(commands))
	var unknown [][]string
	var places []int
	for i, command := range commands {
		var known bool
		replies[i], known = c.replies[fmt.Sprintf("%q", command)]
		if !known {
			unknown, places = append(unknown, command), append(places, i)
		}
	}
	if unknown == nil {
		return replies, nil
	}
	fresh, err := c.Server.Do(ctx, unknown...)
	if err != nil || len(fresh) != len(unknown) {
		return fresh, err
	}
	for i, reply := range fresh {
		replies[places[i]] = reply
		if reply.Kind != '-' && slices.Contains([]string{"POLICY", "RULES"}, unknown[i][0]) {
			c.replies[fmt.Sprintf("%q", unknown[i])] = reply
		}
	}
	return replies, nil
}
