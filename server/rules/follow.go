package rules

import (
	"errors"
	"fmt"

	"github.com/stint-dev/stint/server/internal/revision"
)

// activeRules is the rules that a Live enforces, and what they were chosen from.
type activeRules[T any] struct {
	rules    T
	parsed   *Parsed // nil: there are none
	counters countersByLabels

	state   *revision.State
	local   *loadedFile
	id      string // of the stored document; "": it is none
	loadErr error  // why that cannot be used
}

// Follow makes the rules those of the revision in force, wherever that has any say. Call it before the first use.
func (c *Catalog) Follow(v *revision.View) { c.Requests.view, c.Envoy.view = v, v }

// FollowUnless sets the function that says why the node cannot know whether a revision has rules, or returns "". Call it
// before the first request.
func (c *Catalog) FollowUnless(uninformed func() string) {
	c.Requests.unknownReason, c.Envoy.unknownReason = uninformed, uninformed
}

// Missing is the opposite of Exist. unknown is not empty if there may be rules that this node does not have, and says why
// it has not: a failure mode must answer then. l may be nil.
func (l *Live[T]) Missing() (missing bool, unknown string) {
	if l == nil || l.Exist() {
		return l == nil, ""
	}
	if l.unknownReason != nil {
		unknown = l.unknownReason()
	}
	switch u := l.rulesInUse(); { // again, because the node gets the rules before it knows that it has
	case u.parsed != nil:
		return false, ""
	case u.loadErr != nil:
		return true, fmt.Sprintf("the %s of revision %d cannot be read", l.kind, u.state.Current.Number)
	}
	return true, unknown
}

// InUse returns the rules of a kind that this node enforces, or nil.
func (c *Catalog) InUse(k revision.Kind) *Parsed {
	switch k {
	case revision.Rules:
		return c.Requests.rulesInUse().parsed
	case revision.EnvoyRules:
		return c.Envoy.rulesInUse().parsed
	}
	return nil
}

// Trouble returns why this node does not enforce the rules of the revision in force, or nil.
func (c *Catalog) Trouble() error {
	return errors.Join(c.Requests.rulesInUse().loadErr, c.Envoy.rulesInUse().loadErr)
}

// Offer hands over the rules of a revision that is about to be made, so that they are not parsed a second time while they
// are still in memory. withdraw puts them in use if that revision is in force, and otherwise lets go of them.
func (c *Catalog) Offer(all []*Parsed) (withdraw func()) {
	for _, p := range all {
		switch p.Kind {
		case revision.Rules:
			c.Requests.offered.Store(p)
		case revision.EnvoyRules:
			c.Envoy.offered.Store(p)
		}
	}
	return func() {
		c.Requests.rulesInUse()
		c.Envoy.rulesInUse()
		c.Requests.offered.Store(nil)
		c.Envoy.offered.Store(nil)
	}
}

// rulesForRequest is rulesInUse, but keeps the earlier rules while another goroutine parses the next. That takes tenths of a second
// for large files, and gateways that time out let requests pass. Policies that the earlier rules name are still retired.
func (l *Live[T]) rulesForRequest() *activeRules[T] {
	if l.parsing.Load() {
		if u := l.used.Load(); u != nil && u.parsed != nil {
			return u
		}
	}
	return l.rulesInUse()
}

// rulesInUse looks at the stored state for every request. So rules change together with the policies of their
// revision, and a node that has restarted is never ready with others.
func (l *Live[T]) rulesInUse() *activeRules[T] {
	if u := l.used.Load(); u != nil && u.local == l.last.Load() && (l.view == nil || u.state == l.view.State()) {
		return u
	}
	l.choosing.Lock()
	defer l.choosing.Unlock()
	var old activeRules[T]
	if u := l.used.Load(); u != nil {
		old = *u
	}
	next := l.selectActiveRules(old)
	if next.parsed != old.parsed {
		l.logRemovedRules(old.parsed, next.parsed)
	}
	next.rules = l.extractRules(next.parsed)
	if next.parsed == nil {
		next.counters = nil
	} else if next.parsed != old.parsed {
		next.counters = old.counters.carryOverTo(next.parsed.file.origins)
	}
	l.used.Store(&next)
	return &next
}

// selectActiveRules returns u with the rules that count now.
func (l *Live[T]) selectActiveRules(u activeRules[T]) activeRules[T] {
	var own *Parsed
	u.local = l.last.Load()
	if u.local != nil {
		own = u.local.Parsed
	}
	if l.view != nil {
		u.state = l.view.State()
	}
	if u.state == nil || !u.state.Manages(l.kind) {
		u.parsed, u.id, u.loadErr = own, "", nil
		return u
	}
	was, ref, offered := u.id, u.state.Current.Documents[l.kind], l.offered.Load()
	u.id = ref.ID
	switch {
	case ref.ID == "":
		u.parsed, u.loadErr = nil, nil
	case own != nil && own.Digest == ref.Digest: // messages then have this node's path and lines
		u.parsed, u.loadErr = own, nil
	case ref.ID != was && offered != nil && offered.Digest == ref.Digest && offered.Packed() == u.state.Packed(l.kind, ref):
		u.parsed, u.loadErr = offered, nil
	case ref.ID != was:
		l.parsing.Store(true)
		defer l.parsing.Store(false)
		files, err := revision.Unpack(u.state.Packed(l.kind, ref))
		var stored *Parsed
		if err == nil {
			stored, err = Parse(l.kind, files)
		}
		u.loadErr = nil
		if err == nil {
			u.parsed = stored
			break
		}
		u.loadErr = fmt.Errorf("the %s of revision %d cannot be read, so earlier ones stay in use; upgrade this node: %w", l.kind, u.state.Current.Number, err)
		l.log.Error(u.loadErr.Error())
	}
	return u
}
