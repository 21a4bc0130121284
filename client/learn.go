package client

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

const (
	learnAgain   = time.Minute // after which the server is asked again what a policy says
	learnTimeout = time.Second // of that question, for which nobody waits
)

// never is when to ask for a policy that is in Options.Policies.
var never = time.Unix(1<<40, 0)

// learn knows which policies mode Local has to ask the server for.
type learn struct {
	wanted chan string

	mu   sync.Mutex
	next map[string]time.Time // when to ask for a policy
}

func newLearn() learn { return learn{wanted: make(chan string, 64), next: make(map[string]time.Time)} }

// used notes that the server has decided under a policy. Now and then it has the server
// asked what the policy says.
func (l *local) used(word string) {
	if l == nil {
		return
	}
	name := withoutTier(word)
	if name == "" || policy.IsInline([]byte(name)) {
		return
	}
	l.learn.mu.Lock()
	defer l.learn.mu.Unlock()
	now := time.Now()
	next, known := l.learn.next[name]
	if now.Before(next) || (!known && len(l.learn.next) >= engine.MaxPolicies) {
		return
	}
	name = strings.Clone(name) // a made-up tier may be long
	select {
	case l.learn.wanted <- name:
		l.learn.next[name] = now.Add(learnAgain)
	default: // the next use asks again
	}
}

// work is what a client in mode Local does in the background, until ctx ends.
func (c *Client) work(ctx context.Context) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-tick.C:
			keys := c.local.share.Keys
			keys.Advance(now.UnixNano())
			for keys.Sweep(64) {
			}
		case name := <-c.local.learn.wanted:
			_ = c.local.set(name, c.spec(ctx, name)) // after an error the policy stays as it was
		}
	}
}

// spec returns a policy of the server with its tiers as POLICY SET takes it, or "". It is no call for Stats or the breaker.
func (c *Client) spec(ctx context.Context, name string) string {
	ctx, cancel := context.WithTimeout(ctx, learnTimeout)
	defer cancel()
	var reply any
	if c.direct == nil {
		reply = c.send(ctx, int(c.at.Load())%len(c.nodes), []any{"POLICY", "GET", name}).reply
	} else {
		encoded, _ := c.direct.server.Exec(ctx, nil, []byte("POLICY"), []byte("GET"), []byte(name))
		reply = decode(encoded)
	}
	fields := fieldsOf(reply)
	spec, _ := fields["spec"].(string)
	if tiers, ok := fields["tiers"].(string); ok {
		spec += " " + tiers
	}
	return spec
}
