package engine

import (
	"bytes"
	"cmp"
	"errors"
	"net/netip"

	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/layers"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
)

// Layers are the overrides of one key, address or network. They cover one another, and when one ends, what it covered
// applies again. Changing them never changes the key's usage.
type Layers struct {
	tx      *Tx
	p       *Policy
	key     []byte
	network netip.Prefix // valid if they are for all requests from there
}

// LayersOf returns those of a key of p, which must have a name.
func LayersOf(tx *Tx, p *Policy, key []byte) Layers { return Layers{tx: tx, p: p, key: key} }

// NetworkLayersOf returns those for all requests under p that come from a network or an address.
func NetworkLayersOf(tx *Tx, p *Policy, n netip.Prefix) Layers {
	return Layers{tx: tx, p: p, key: policy.AppendNetwork([]byte(p.Name+":"), n), network: n}
}

// List returns the override that applies, and then those that it covers or raises, from the highest down.
func (l Layers) List() []Override {
	s := l.tx.copyOverrides(l.p, l.key, false)
	return s.Listed()
}

// Push sets an override, which applies at once.
//
//   - A standing limit or exemption replaces all others.
//   - A temporary one replaces the temporary ones that end no later, and one that differs only in its end.
//   - A block replaces the blocks that end no later.
//   - A raise replaces nothing, and lifts no block. Under a policy without tiers it is stored as the resulting limit.
//
// With keepBlock the key's blocks stay, and cover the new override. The billing day stays unless o has one. If o has
// nothing but a day, all layers stay.
//
// While some nodes of a cluster cannot read layers, an override replaces all others as it does on those, unless it is
// a raise or has keepBlock. Errors: ErrOOM, ErrKey, ErrLevel, ErrCatalog, and those of a raise that would be too high
// or have no effect. After an error nothing has changed.
func (l Layers) Push(o Override, keepBlock bool) error {
	tx := l.tx
	if err := tx.checkKindSupported(limit.KindData); err != nil {
		return err
	}
	base, err := l.basePolicyForRaise(o)
	if err != nil {
		return err
	}
	applyCalendarUndo(tx, l.p, l.key)
	tier := tx.tierBeforeOverrideEdit(l.p, l.key)
	old, next, err := l.stacksForPush(base, o, keepBlock)
	if err != nil {
		return err
	}
	marked, edited, err := l.preparePolicy(&next)
	switch {
	case err != nil, marked == nil, tx.preparing: // without its policy, the override would be deleted too
		return err
	case tx.owns != nil && !InCatalog(codec.Overrides, l.key) && !tx.owns.Slots.Has(slot.Of(l.key)):
		return ErrCatalog // it was routed under a name that a new policy has taken since
	}
	if edited { // the key's stripe was unlocked meanwhile
		l.p = marked
		old, next, err = l.stacksForPush(base, o, keepBlock)
		if err != nil {
			return err
		}
	}
	return l.replaceStack(&old, &next, tier)
}

var errInheritedBlock = errors.New("the address is in a blocked network, so it has no limit to raise: unblock that, or give it the whole limit")

// basePolicyForRaise returns the policy with the limit that a raise starts from if the key has none of its own. For an address, that
// may be the limit of its network.
func (l Layers) basePolicyForRaise(o Override) (*policy.Policy, error) {
	name := l.key[:bytes.IndexByte(l.key, ':')+1]
	address, isAddress := policy.ParseNetwork(l.key[len(name):])
	if !o.Rule.Raises() || !isAddress || l.p.HasTiers() {
		return &l.p.Policy, nil
	}
	own := l.tx.copyOverrides(l.p, l.key, false)
	if own.HasRule() && own.BlockedUntil() == 0 && own.Top().Until >= o.Until {
		return &l.p.Policy, nil
	}
	around, _, _ := l.tx.networkOverrides(l.p, name, address, l.key, false)
	base := *l.p
	exempt := applyOverrides(&base, &around)
	switch {
	case around.BlockedUntil() > 0:
		return nil, errInheritedBlock
	case exempt:
		return nil, layers.ErrExempt
	}
	return &base.Policy, nil
}

// stacksForPush returns the stack of the key before and after o is set.
func (l Layers) stacksForPush(base *policy.Policy, o Override, keepBlock bool) (old, next layers.Stack, err error) {
	old = l.tx.copyOverrides(l.p, l.key, true)
	next = old.Clone()
	err = next.Push(base, o, keepBlock)
	if err != nil || next.Single() || !old.Single() {
		return old, next, err
	}
	err = l.checkFormatLevel()
	if err == ErrLevel && !keepBlock && !o.Rule.Raises() {
		next.Layers, err = next.Layers[len(next.Layers)-1:], nil
	}
	return old, next, err
}

// checkFormatLevel returns an error unless every node that gets the key can read layers. Those of networks go to all shards.
func (l Layers) checkFormatLevel() error {
	if InCatalog(codec.Overrides, l.key) {
		return l.tx.checkPlansLevel()
	}
	return l.tx.checkKindSupported(limit.KindLayers)
}

// preparePolicy makes the changes to the policy that a stack needs. They come first, so that a crash in between leaves no
// override that is listed but never looked up. It returns the policy with its mark, or nil if that was deleted meanwhile.
func (l Layers) preparePolicy(s *layers.Stack) (marked *Policy, edited bool, err error) {
	tx, p := l.tx, l.p
	newNetwork := l.network.IsValid() && !p.HasNetworks(l.network)
	newDay := s.Day != 0 && !p.HasDays()
	newZero := s.HasZero() && !p.AllowsZeros()
	switch {
	case newZero && tx.Level() < policy.OverageLevel:
		return nil, false, ErrLevel
	case newNetwork && tx.Level() < policy.RulesLevel, s.Day != 0 && tx.Level() < policy.BillingLevel:
		return nil, false, ErrLevel
	case p.Overrides > 0 && !newNetwork && !newDay && !newZero:
		return p, false, nil
	}
	marked, err = tx.enableOverrides(p, func(set *policy.Set) (changed bool) {
		if newNetwork {
			changed = set.MarkNetwork(p.Name, l.network)
		}
		if newDay { // so that no file has a day at a format level that an older program would open
			changed = set.MarkDays(p.Name) || changed
		}
		if newZero {
			changed = set.MarkZeros(p.Name) || changed
		}
		return changed
	})
	return marked, true, err
}

// Ending says which overrides End ends. The zero value is all, with the billing day.
type Ending struct {
	OnlyBlocks bool
	OnlyTop    bool // the first of List, or with KeepBlock the first that is no block
	KeepBlock  bool
	KeepDay    bool // OnlyBlocks and OnlyTop keep it anyway
}

// End ends overrides, and reports whether there were any. The error is ErrOOM, for what is left.
func (l Layers) End(e Ending) (found bool, err error) {
	applyCalendarUndo(l.tx, l.p, l.key)
	tier := l.tx.tierBeforeOverrideEdit(l.p, l.key)
	old := l.tx.copyOverrides(l.p, l.key, true)
	next := old.Clone()
	switch {
	case e.OnlyBlocks:
		found = next.EndBlocks()
	case e.OnlyTop:
		found = next.EndTop(e.KeepBlock)
	case e.KeepDay:
		found = next.EndAll(e.KeepBlock)
	case e.KeepBlock && old.HasRule():
		found = next.EndAll(true) || old.Day != 0
		next.Day, next.Zone = 0, nil
	default:
		// The limit of another algorithm is not in the stack, but would apply again if that came back.
		found = l.p.Overrides > 0 && isOwnedBy(l.p, &l.tx.v, &l.tx.scratch().value)
		next = layers.Stack{}
	}
	if !found {
		return false, nil
	}
	err = l.replaceStack(&old, &next, tier)
	return err == nil, err
}

// replaceStack stores the stack of the key, and brings its counter and its grants up to date. tier is that of tierBeforeOverrideEdit.
func (l Layers) replaceStack(old, next *layers.Stack, tier *Policy) error {
	tx := l.tx
	if err := l.store(next); err != nil {
		return err
	}
	tx.scratch().changesCalendar = changesCalendar(tx, l.p, old, next)
	defer func() { tx.scratch().changesCalendar = false }()
	if next.Day != old.Day || next.Zone != old.Zone {
		tx.applyNewBillingDay(l.p, l.key, old.Day, next)
	}
	newDay := cmp.Or(old.Day, l.p.Day, 1) != cmp.Or(next.Day, l.p.Day, 1)
	realignGrants(tx, l.p, l.key, newDay)
	if !InCatalog(codec.Overrides, l.key) {
		endCalendarOverrides(tx, l.p, l.key, old, next)
	}
	if tier != nil {
		tx.reapplyTierLimit(l.p, tier.Tier, l.key)
	}
	return nil
}

func (l Layers) store(s *layers.Stack) error {
	tx := l.tx
	defer tx.Select(tx.db)
	tx.Select(codec.Overrides)
	switch {
	case s.Empty():
		tx.b.find(tx, l.key, true)
		tx.b.remove(tx, l.key)
		return nil
	case s.Single():
		o := s.Top()
		expiry := o.Until
		if o.Day != 0 {
			expiry = Forever
		}
		return tx.Set(l.key, o.Append(nil, l.p.Overrides), expiry)
	}
	record := layers.Record{Mark: l.p.Overrides, Stack: *s}
	encoded := record.Append(nil)
	tx.b.find(tx, l.key, true)
	return tx.retryOnOOM(l.key, func() error {
		if tx.v.Kind != limit.KindLayers && tx.v.Kind != limit.None {
			tx.v = limit.Value{}
			tx.b.discardFoundValue()
		}
		tx.change = limit.Change{Data: encoded, Whole: true}
		return tx.changeObject(l.key, limit.KindLayers, limit.Params{})
	})
}

// SetOverride is Layers.Push for an override that may cover a block.
func (tx *Tx) SetOverride(p *Policy, key []byte, o Override) error {
	return LayersOf(tx, p, key).Push(o, false)
}

// DeleteOverride ends all overrides of a key of p, with its billing day, and reports whether there were any.
func (tx *Tx) DeleteOverride(p *Policy, key []byte) bool {
	found, _ := LayersOf(tx, p, key).End(Ending{}) // nothing is left to store
	return found
}

// EndOverride ends the limits, exemptions and blocks of a key of p, and reports whether there were any. A billing day
// stays. Errors are those of SetOverride.
func (tx *Tx) EndOverride(p *Policy, key []byte) (bool, error) {
	return LayersOf(tx, p, key).End(Ending{KeepDay: true})
}
