package client

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
)

const (
	// How often a policy in use is read again: its limits in mode Local, and its failure mode in mode Policy.
	specRefresh = time.Minute
	modeRefresh = 10 * time.Second

	// learnTimeout bounds such a read, for which nobody waits.
	learnTimeout = time.Second
)

// policyLearner knows which policies the modes Local and Policy have to read from the server.
type policyLearner struct {
	wanted chan string

	fresh sync.Map // the names, by failureModeKey, that were wanted since the last refresh
	count atomic.Int32
}

// scheduleFetch has a policy read in the background, unless that has happened since the last refresh. It takes no lock then.
func (l *policyLearner) scheduleFetch(policyRef string) {
	if l == nil || policyRef == "" {
		return
	}
	_, fresh := l.fresh.Load(failureModeKey(policyRef))
	if fresh || l.count.Load() >= engine.MaxPolicies {
		return
	}
	name := strings.Clone(withoutTier(policyRef)) // a made-up tier may be long
	if _, raced := l.fresh.LoadOrStore(failureModeKey(name), nil); raced {
		return
	}
	select {
	case l.wanted <- name:
		l.count.Add(1)
	default: // the next use asks again
		l.fresh.Delete(failureModeKey(name))
	}
}

// startPolicyLearner calls learn for the policies in use, until Close. After an error, what is known of a policy stays.
func (c *Client) startPolicyLearner(refresh time.Duration, learn func(ctx context.Context, send sendFunc, name string) error) {
	l := &policyLearner{wanted: make(chan string, 64)}
	c.learner = l
	c.worker.Go(func() {
		tick := time.NewTicker(refresh)
		defer tick.Stop()
		for {
			select {
			case <-c.running.Done():
				return
			case <-tick.C:
				l.fresh.Clear()
				l.count.Store(0)
			case name := <-l.wanted:
				_ = learn(c.running, c.sendUncounted, name)
			}
		}
	})
}

// sendFunc sends a command that may be repeated.
type sendFunc func(ctx context.Context, args ...string) (reply any, err error)

// learnPolicySpec reads a policy with its tiers for mode Local, unless it is written out or in Options.Policies.
func (c *Client) learnPolicySpec(ctx context.Context, send sendFunc, name string) error {
	if failureModeKey(name) == inlineName || c.local.configured[name] {
		return nil
	}
	reply, err := send(ctx, "POLICY", "GET", name)
	if err != nil {
		return err
	}
	fields := replyAsMap(reply)
	spec, _ := fields["spec"].(string)
	if tiers, ok := fields["tiers"].(string); ok {
		spec += " " + tiers
	}
	return c.local.setPolicy(name, spec)
}
