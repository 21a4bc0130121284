package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/revision"
)

// loggedState is the configuration state that was last logged.
type loggedState struct {
	revision revision.Revision
	set      *policy.Set // the policies of the logged revision
	refused  string
}

// activateRevision parses the rules of a new revision eagerly, so that no request has to, and logs the revision.
func (c *Controller) activateRevision() {
	c.logging.Lock()
	defer c.logging.Unlock()
	set := c.o.Keyspace.Begin(0).PolicySet()
	s, last, started := c.State(), c.logged, c.logBaseline.Swap(nil)
	_ = c.o.Rules.Trouble() // called for its side effects: it parses the rules and logs any error
	if r := s.Current; r.Number > 0 && (r.Number != last.revision.Number || !r.Time.Equal(last.revision.Time)) {
		c.o.Log.Info("a revision of the configuration is in force", "revision", r.Number, "author", r.Author, "source", string(r.Source), "changed", r.Changed)
		c.logWarnings(&r)
		if before := cmp.Or(last.set, started); before != nil {
			after := c.o.Keyspace.Begin(0).PolicySet()
			c.logPolicyChanges(before, after)
			if r.Source == revision.FromFiles {
				c.logEndedGrants(before, after)
			}
		}
	}
	if s.Refused != "" && s.Refused != last.refused {
		c.o.Log.Error(s.Refused)
	}
	c.logged = loggedState{s.Current, set, s.Refused}
}

func (c *Controller) logWarnings(r *revision.Revision) {
	if c.now().Sub(r.Time) >= revision.WarningNotice {
		return
	}
	for _, text := range r.Warnings {
		c.o.Log.Warn("adopted files have a warning that nobody has confirmed", "revision", r.Number, "warning", text)
	}
}

// setLogBaseline records the policies of the previous run, so that the first activateRevision can log the policies
// that a file changes or omits at startup.
func (c *Controller) setLogBaseline(set *policy.Set) { c.logBaseline.CompareAndSwap(nil, set) }

// maxNamed is the maximum number of policies, changes or warnings to list in a message or in the log.
const maxNamed = 20

func (c *Controller) logPolicyChanges(before, after *policy.Set) {
	var dropped, converted []string
	for _, old := range before.List() {
		switch p := after.Get([]byte(old.Name)); {
		case after.Retired([]byte(old.Name)) != nil:
			dropped = append(dropped, old.Name)
		case p != nil && p.File && p.Kind != old.Kind:
			converted = append(converted, old.Name)
		}
	}
	c.logDroppedTiers(before, after)
	if omitted := revision.Omitted(after); len(omitted) > 0 && !slices.Equal(omitted, revision.Omitted(before)) {
		c.o.Log.Warn(revision.OmittedWarning, "count", len(omitted), "policies", omitted[:min(len(omitted), maxNamed)])
	}
	if n := len(dropped); n > 0 {
		c.o.Log.Warn("the revision drops policies; stint config rollback brings them back with their overrides and blocks", "count", n, "policies", dropped[:min(n, maxNamed)])
	}
	for _, name := range converted[:min(len(converted), maxNamed)] {
		c.o.Log.Warn("a policy's algorithm has changed: usage, blocks and exemptions are kept, but review the overrides that set a limit", "policy", name)
	}
}

func (c *Controller) logDroppedTiers(before, after *policy.Set) {
	named := 0
	for _, old := range before.List() {
		p := after.Get([]byte(old.Name))
		if p == nil || !p.File || named == maxNamed {
			continue
		}
		if tiers := policy.DroppedTiers(&old.Policy, &p.Policy); tiers != "" {
			named++
			c.o.Log.Warn("the revision drops tiers, whose callers get the policy's own limit", "policy", old.Name, "tiers", tiers)
		}
	}
}

// awaitTimeout is how long a change waits for a node that does not respond or is behind.
const awaitTimeout = 3 * time.Second

// awaitRevisionOnAllNodes waits up to awaitTimeout for all nodes to enforce a revision. It returns the names of the
// nodes that have not confirmed it.
func (c *Controller) awaitRevisionOnAllNodes(ctx context.Context, number uint64) (behind []string) {
	ctx, cancel := context.WithTimeout(ctx, awaitTimeout)
	defer cancel()
	m := c.members()
	var mu sync.Mutex
	var asked sync.WaitGroup
	for id, n := range m.byID {
		asked.Go(func() {
			if _, err := c.callNode(ctx, m, id, &request{Await: number}); err != nil {
				mu.Lock()
				defer mu.Unlock()
				behind = append(behind, NodeName(n.NodeID, n.shard, len(m.unknown) > 1))
			}
		})
	}
	asked.Wait()
	for shard, unknown := range m.unknown {
		if unknown {
			behind = append(behind, NodeName("*", shard, true))
		}
	}
	slices.Sort(behind)
	return behind
}

// NodeName returns a node's display name. In a sharded cluster the shard is prepended, because different shards may
// use the same node names.
func NodeName(name string, shard int, sharded bool) string {
	if sharded {
		return fmt.Sprintf("%d/%s", shard, name)
	}
	return name
}

func (c *Controller) waitForLocalRevision(ctx context.Context, number uint64) error {
	for {
		changed := c.o.Keyspace.PoliciesChanged()
		if c.State().Current.Number >= number {
			c.activateRevision()
			return c.o.Rules.Trouble()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return &Error{Unavailable, "the node has not applied the revision yet"}
		}
	}
}
