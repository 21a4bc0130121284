package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/client/internal/conn"
	"github.com/stint-dev/stint/client/internal/reply"
	"github.com/stint-dev/stint/engine"
)

const (
	// specRefresh is how often mode Local fetches the limits of a policy. modeRefresh is how often the client
	// fetches a policy's failure mode.
	specRefresh = time.Minute
	modeRefresh = 10 * time.Second

	// refetchPause is the pause before a failed fetch is repeated, and the shortest time between two fetches of a
	// policy.
	refetchPause = time.Second

	// learnTimeout is the minimum timeout for fetching a policy, in the background or in Require. No check waits
	// for that fetch.
	learnTimeout = time.Second
)

var (
	errProbeNotSent = fmt.Errorf("%w: no node accepts connections", ErrUnavailable)
	errProbeLost    = fmt.Errorf("%w: no node has decided", ErrUnavailable)
)

// policyLearner fetches what the client must know about policies before an outage begins: their failure modes, or
// their limits in mode Local. It keeps fetching while the application is idle, because a policy may be edited
// then. After a failed fetch, the client keeps what it learned earlier.
type policyLearner struct {
	client  *Client
	learn   func(ctx context.Context, send sendFunc, name string) error
	refresh time.Duration

	policies sync.Map // *watchedPolicy by failureModeKey
	count    atomic.Int32

	start       sync.Once     // starts the goroutine for the first policy
	wake        chan struct{} // has a buffer of one
	connectedAt atomic.Int64  // when the client last opened a connection, in ns since Client.epoch
}

// watchedPolicy is a policy that a policyLearner fetches.
type watchedPolicy struct {
	name   string
	pinned atomic.Bool // a middleware names the policy, so it is watched even while it does not exist

	// Only the learner's goroutine uses these fields.
	fetchedAt time.Duration // the end of the last fetch, since Client.epoch
	failed    bool
}

// newPolicyLearner returns nil if the client's mode does not depend on policies.
func (c *Client) newPolicyLearner() *policyLearner {
	l := &policyLearner{client: c, learn: c.learnFailureMode, refresh: modeRefresh, wake: make(chan struct{}, 1)}
	switch {
	case c.mode == Policy, c.mode == unset:
		return l
	case c.mode == Local && !c.local.noServer:
		l.learn, l.refresh = c.learnPolicySpec, specRefresh
		return l
	}
	return nil
}

// watchForMiddleware implements admit.Hooks.Watch.
func (c *Client) watchForMiddleware(policyRef string) {
	c.hasMiddleware.Store(true)
	if c.learner != nil {
		c.learner.add(policyRef, true)
	}
}

// watchUsedPolicy watches the policy of a call that the server has decided. Without a Mode, only middleware needs
// a policy's failure mode.
func (c *Client) watchUsedPolicy(policyRef string) {
	l := c.learner
	if l == nil || c.mode == unset || policyRef == "" {
		return
	}
	_, watched := l.policies.Load(failureModeKey(policyRef))
	if !watched && l.count.Load() < engine.MaxPolicies {
		l.add(policyRef, false)
	}
}

func (l *policyLearner) add(policyRef string, pin bool) {
	name := strings.Clone(withoutTier(policyRef)) // cloned so as not to retain the tier, which can be arbitrarily long
	p, watched := l.policies.LoadOrStore(failureModeKey(name), &watchedPolicy{name: name})
	if pin {
		p.(*watchedPolicy).pinned.Store(true)
	}
	if !watched {
		l.count.Add(1)
		l.start.Do(func() { l.client.worker.Go(l.run) })
		l.wakeUp()
	}
}

func (l *policyLearner) wakeUp() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// noteConnection makes all policies due, because a new connection may lead to a server that has restarted with
// other settings.
func (l *policyLearner) noteConnection() {
	if l != nil {
		l.connectedAt.Store(int64(time.Since(l.client.epoch)))
		l.wakeUp()
	}
}

// preventStart must be called before Close waits for the client's workers.
func (l *policyLearner) preventStart() {
	if l != nil {
		l.start.Do(func() {})
	}
}

func (l *policyLearner) run() {
	for {
		next := l.fetchDuePolicies()
		select {
		case <-l.client.running.Done():
			return
		case <-l.wake:
		case <-time.After(next - time.Since(l.client.epoch)):
		}
	}
}

// fetchDuePolicies returns when the next policy is due, since Client.epoch.
func (l *policyLearner) fetchDuePolicies() (next time.Duration) {
	c := l.client
	next = time.Since(c.epoch) + l.refresh
	reachable := true
	for key, value := range l.policies.Range {
		p := value.(*watchedPolicy)
		if l.dueAt(p) <= time.Since(c.epoch) {
			err := errProbeNotSent // do not dial again for each policy
			if reachable {
				err = l.learn(c.running, c.sendProbe, p.name)
			}
			reachable = err != errProbeNotSent
			kind := reply.KindOf(err)
			p.fetchedAt = time.Since(c.epoch)
			p.failed = errors.Is(err, ErrUnavailable) || kind == reply.OutOfMemory
			if kind == reply.UnknownPolicy && !p.pinned.Load() { // deleted policies must not fill the set
				l.policies.Delete(key)
				l.count.Add(-1)
			}
		}
		next = min(next, l.dueAt(p))
	}
	return next
}

// dueAt returns when to fetch p, since Client.epoch.
func (l *policyLearner) dueAt(p *watchedPolicy) time.Duration {
	reconnected := l.connectedAt.Load() > int64(p.fetchedAt)
	if p.failed || reconnected {
		return p.fetchedAt + refetchPause
	}
	return p.fetchedAt + l.refresh
}

// sendFunc sends an idempotent command and returns its reply.
type sendFunc func(ctx context.Context, args ...string) (reply any, err error)

// sendProbe sends a command of the learner to one node after another, until a node decides it. It shares no
// pipeline with calls, and affects neither Stats, the circuit breaker nor the choice of the node for calls.
func (c *Client) sendProbe(ctx context.Context, args ...string) (any, error) {
	best := conn.Attempt{Err: errProbeNotSent}
	first := int(c.currentNode.Load())
	for i := range max(len(c.nodes), 1) {
		a := c.sendProbeToNode(ctx, first+i, args)
		switch {
		case a.Decided():
			return a.Reply, a.Err
		case a.Fallback: // the reply still has the mode
			best = a
		case !best.Fallback && !conn.IsUnsent(a.Err):
			best.Err = errProbeLost
		}
	}
	return best.Reply, best.Err
}

func (c *Client) sendProbeToNode(ctx context.Context, node int, args []string) conn.Attempt {
	ctx, cancel := context.WithTimeout(ctx, max(c.timeout, learnTimeout))
	defer cancel()
	if c.direct != nil {
		return conn.AttemptOf(c.direct.execUncounted(ctx, args))
	}
	return c.nodes[node%len(c.nodes)].SendUnobserved(ctx, toAnySlice(args))
}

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
	text := func(field string) string {
		value, _ := fields[field].(string)
		return value
	}
	spec := cmp.Or(text("full_spec"), text("spec")) // a soft tier is invalid without HISTORY
	tiers := cmp.Or(text("full_tiers"), text("tiers"))
	return c.local.setPolicy(name, spec+" "+tiers)
}
