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
	// specRefresh is how often mode Local fetches the limits of a policy in use. modeRefresh is how often mode
	// Policy fetches its failure mode.
	specRefresh = time.Minute
	modeRefresh = 10 * time.Second

	// learnTimeout is the minimum timeout for fetching a policy, in the background or in Require. No check waits
	// for that fetch.
	learnTimeout = time.Second
)

// policyLearner tracks which policies must be fetched from the server for the failure modes Local and Policy.
type policyLearner struct {
	wanted chan string

	fresh sync.Map // set of policies scheduled since the last refresh, keyed by failureModeKey
	count atomic.Int32
}

// scheduleFetch schedules a background read of a policy. If one was already scheduled since the last refresh, it
// returns without taking a lock.
func (l *policyLearner) scheduleFetch(policyRef string) {
	if l == nil || policyRef == "" {
		return
	}
	_, fresh := l.fresh.Load(failureModeKey(policyRef))
	if fresh || l.count.Load() >= engine.MaxPolicies {
		return
	}
	name := strings.Clone(withoutTier(policyRef)) // cloned so as not to retain the tier, which can be arbitrarily long
	if _, raced := l.fresh.LoadOrStore(failureModeKey(name), nil); raced {
		return
	}
	select {
	case l.wanted <- name:
		l.count.Add(1)
	default: // the queue is full; the policy's next use tries again
		l.fresh.Delete(failureModeKey(name))
	}
}

// startPolicyLearner starts a goroutine that calls learn for the policies in use, until Close. If learn fails, the
// client keeps what it learned earlier.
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

// sendFunc sends an idempotent command and returns its reply.
type sendFunc func(ctx context.Context, args ...string) (reply any, err error)

// learnPolicySpec fetches a policy and its tiers for mode Local. It skips inline limits and the policies of
// Options.Policies.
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
