package rules

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// Sync updates the store's rule records to match the rules in use. It migrates the counters of rules that are new
// to the store, and warns of edits that reset counters or leave overrides behind. It does nothing on a follower.
// Call it periodically, from one goroutine. state is this node's copy of the store.
func (c *Catalog) Sync(ctx context.Context, to store.Store, state *engine.Keyspace, log *slog.Logger) error {
	m := migration{ruleSet: c.currentRules(), ctx: ctx, to: to, state: state}
	want := m.desiredRuleRecords()
	if d := diffRuleRecords(want, state.Begin(0)); len(d.put)+len(d.gone) == 0 && slices.Equal(d.orphans, c.orphans) {
		return nil
	}
	var d recordDiff
	err := m.runTransaction(func(tx *engine.Tx) error {
		m.unmigrated = diffRuleRecords(want, tx).unmigrated
		m.isFirst = !slices.ContainsFunc(tx.Rules(), func(p *engine.Policy) bool { return p.Migrated })
		return nil
	})
	if err == nil {
		err = m.run()
	}
	if err == nil {
		err = m.runTransaction(func(tx *engine.Tx) error { d = diffRuleRecords(want, tx); return tx.EditRules(d.gone, d.put) })
	}
	switch {
	case errors.Is(err, store.ErrNotLeader), errors.Is(err, engine.ErrLevel):
		return nil
	case err != nil:
		return err
	case m.moved > 0:
		log.Info("counters of inline limits are migrated to keys that survive an edit", "keys", m.moved)
	}
	d.logRemovedRules(log)
	c.orphans = d.orphans
	return nil
}

// desiredRuleRecords returns the record that the store should hold for each inline limit, sorted by name.
func (s ruleSet) desiredRuleRecords() (all []policy.Policy) {
	place := make(map[string]int, len(s.requests))
	for i := range s.requests {
		place[s.requests[i].Counter] = i
	}
	names := s.inlineLimitNames()
	all = slices.Grow(all, len(names))
	for _, name := range names {
		own := ruleSet{envoy: s.envoy} // holds only the relevant rule, because findInlineLimit searches linearly
		if i, ok := place[name]; ok {
			own.requests = s.requests[i : i+1]
		}
		p, _ := own.findInlineLimit([]byte(name), nil)
		p.Name, p.Migrated = name, true
		all = append(all, p)
	}
	return all
}

// recordDiff is how the rules differ from the store's records. The lists are sorted by name.
type recordDiff struct {
	put        []policy.Policy
	unmigrated []string // the names in put whose counters are not migrated yet
	gone       []string // records to delete, because their rule no longer exists
	orphans    []string // records of removed rules, kept because they have had overrides
}

func diffRuleRecords(want []policy.Policy, tx *engine.Tx) (d recordDiff) {
	wanted := make(map[string]bool, len(want))
	for _, p := range want {
		wanted[p.Name] = true
		switch is := tx.Policy([]byte(p.Name)); {
		case is == nil || !is.Migrated:
			d.unmigrated = append(d.unmigrated, p.Name)
		case is.Kind == p.Kind && is.Limit == p.Limit && is.Fail == p.Fail && is.Shadow == p.Shadow:
			continue
		}
		d.put = append(d.put, p)
	}
	for _, p := range tx.Rules() {
		switch {
		case wanted[p.Name]:
		case p.Overrides > 0:
			d.orphans = append(d.orphans, p.Name)
		default:
			d.gone = append(d.gone, p.Name)
		}
	}
	return d
}

func (d *recordDiff) logRemovedRules(log *slog.Logger) {
	if len(d.gone) > 0 && len(d.unmigrated) > 0 {
		log.Warn("a rule was removed and another added: if a rule was renamed, or an unnamed rule's match, key or algorithm changed, its counters start from zero", "gone", d.gone, "new", d.unmigrated)
	}
	if len(d.orphans) > 0 {
		log.Warn("a rule was removed or renamed, so its counters, overrides and blocks apply to nothing: restore its name, or end them with POLICY DEL", "rules", d.orphans)
	}
}
