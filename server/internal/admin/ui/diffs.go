package ui

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/server/operate"
	"github.com/stint-dev/stint/server/resp"
)

// diffCache caches the replies of REVISION DIFF for up to a minute. Without it, the server would parse the files of
// two revisions every second while the UI polls a denied key.
type diffCache struct {
	mu      sync.Mutex
	since   time.Time
	replies map[string][]resp.Reply
}

// diffCachingServer is a Server that uses a diffCache. Its user must have the permission for REVISION DIFF.
type diffCachingServer struct {
	operate.Server
	cache *diffCache
	now   time.Time
}

// Do implements operate.Server.
func (s diffCachingServer) Do(ctx context.Context, commands ...[]string) ([]resp.Reply, error) {
	comparesTwo := len(commands) == 1 && len(commands[0]) == 4 && slices.Equal(commands[0][:2], []string{"REVISION", "DIFF"})
	if !comparesTwo {
		return s.Server.Do(ctx, commands...)
	}
	c := s.cache
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.replies == nil || s.now.Sub(c.since) > time.Minute {
		c.replies = map[string][]resp.Reply{}
		c.since = s.now
	}
	line := strings.Join(commands[0], " ")
	if replies, found := c.replies[line]; found {
		return replies, nil
	}
	replies, err := s.Server.Do(ctx, commands...)
	if err == nil && replies[0].Kind != '-' {
		c.replies[line] = replies
	}
	return replies, err
}
