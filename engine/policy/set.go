package policy

import (
	"cmp"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/stint-dev/stint/engine/limit"
)

// MaxPolicies is the most policies that a Set can have.
const MaxPolicies = 10_000

// ErrPolicies: there are MaxPolicies policies already. Nothing was changed.
var ErrPolicies = errors.New("there can be at most 10000 policies")

// Named is a policy of a Set, or one made by Inline. It never changes: what changes a
// policy puts another in its place.
type Named struct {
	Policy
	Slot  uint32 // of its counts; no other policy of the set has it
	Plain bool   // a decision is one on a bucket, but for bans and the jitter; no key has an override

	// Usual is the policy for keys without an override; nil: no key has one, and this is it.
	Usual *Named

	// From is the caller's address, in a copy for one request. Overrides of networks that contain it apply.
	From netip.Prefix
	// UnlessBlocked is an address too, in such a copy. If it is blocked, so is the request, whatever overrides its key has.
	// Unlike From, it never exempts a request or gives it another limit or counter.
	UnlessBlocked netip.Prefix

	// Tier is the name of the tier whose Limit it has, in a policy that InTier has returned.
	Tier string
	// Ceiling is the highest capacity that a key of a bucket with tiers can have, or else 0: see limit.BucketLimit.Carry.
	Ceiling int64

	tiers *tierPolicies // nil unless it has tiers and is in a Set
}

// Inline makes a policy for decisions that no name stands for. All of an algorithm have
// one slot.
func Inline(p Policy) Named { return newNamed(p, uint32(p.Kind)) }

func newNamed(p Policy, slot uint32) Named {
	n := Named{Policy: p, Slot: slot, Ceiling: p.maxTierCapacity()}
	if p.Overrides > 0 {
		usual := p
		usual.copyOverrideMetadata(&Policy{})
		u := newNamed(usual, slot)
		n.Usual = &u
		return n
	}
	n.Plain = isBucket(p.Kind) && !p.Shadow && p.Scale == 100
	return n
}

// firstSlot is the first slot of a policy with a name: below are those of Inline.
const firstSlot = uint32(limit.KindCalendar) + 1

// Set is the named limits of a keyspace at one time. It is changed while only its maker knows
// it, a copy that Edit made; after that anybody may read it without a lock.
type Set struct {
	byName                  map[string]*Named
	rules                   int // how many of them are records of rules
	file                    File
	maxGeneration           int64 // the highest Overrides, HistoryEpoch or LastCalendarEdit that a policy has had
	maxDeletedLifetimeStart int64 // the latest beginning of a lifetime quota that was deleted, unix seconds

	retired     map[string]retiredPolicy // no name is in both maps
	attachments *Attachments

	listed func() []*Named // sorts once; nil until Finish
	level  func() int      // likewise

	// While it is changed: which slots are taken, from where on to look for a free one, and
	// those that were found, whose counts are another policy's.
	slotInUse []bool
	nextSlot  int
	newSlots  []uint32
	edits     int
	tierBytes int   // of the policies that edits counts
	now       int64 // see SetNow

	writeLevel int            // see SetLevel
	lost       []lostInterval // see TakeGaps
	pruned     bool           // see dropObsoleteTombstones

	ownRetired bool // retired is not shared with another Set
}

// Edit is a copy, to be changed.
func (s *Set) Edit() *Set {
	c := &Set{byName: maps.Clone(s.byName), rules: s.rules, file: s.file, maxGeneration: s.maxGeneration, maxDeletedLifetimeStart: s.maxDeletedLifetimeStart, newSlots: slices.Clone(s.newSlots), retired: s.retired, attachments: s.attachments, now: s.now}
	c.writeLevel = s.writeLevel
	c.lost = slices.Clone(s.lost)
	if c.byName == nil {
		c.byName = make(map[string]*Named)
	}
	return c
}

// Edits is how often a policy was put or deleted since it was asked for last.
func (s *Set) Edits() (n int) {
	n, s.edits = s.edits, 0
	return n
}

// TierBytes is how many bytes the tiers of the policies have that were put since it was asked for last.
func (s *Set) TierBytes() (n int) {
	n, s.tierBytes = s.tierBytes, 0
	return n
}

// Edited reports whether Edits would return more than 0.
func (s *Set) Edited() bool { return s.edits > 0 }

// Finish ends the changes. It returns the slots that were given to new policies.
func (s *Set) Finish() (fresh []uint32) {
	fresh, s.listed, s.level = s.newSlots, sync.OnceValue(s.sortedPolicies), sync.OnceValue(s.highestFormatLevel)
	s.slotInUse, s.nextSlot, s.newSlots, s.edits, s.tierBytes, s.ownRetired = nil, 0, nil, 0, 0, false
	return fresh
}

// Get is the policy with that name, nil if there is none.
func (s *Set) Get(name []byte) *Named { return s.byName[string(name)] }

// Len is how many policies there are.
func (s *Set) Len() int { return s.count(false) }

// List is all policies by name.
func (s *Set) List() []*Named {
	if s.listed != nil {
		return slices.Clone(s.listed())
	}
	return s.sortedPolicies()
}

func (s *Set) sortedPolicies() []*Named {
	return slices.SortedFunc(maps.Values(s.byName), func(a, b *Named) int { return cmp.Compare(a.Name, b.Name) })
}

// Put adds a policy or replaces the one of its name. The only error is ErrPolicies.
func (s *Set) Put(p Policy) error {
	if s.byName[p.Name] == nil && s.count(IsRule(p.Name)) >= MaxPolicies {
		return ErrPolicies
	}
	s.putKeepingOverrides(p)
	return nil
}

// count returns the number of records of rules, or of policies. Neither takes room from the other.
func (s *Set) count(rules bool) int {
	if rules {
		return s.rules
	}
	return len(s.byName) - s.rules
}

// putKeepingOverrides is put, but that the overrides stay.
func (s *Set) putKeepingOverrides(p Policy) {
	p.copyOverrideMetadata(&Policy{})
	if old := s.activeOrRetired(p.Name); old != nil {
		p.copyOverrideMetadata(&old.Policy)
		p.Migrated = p.Migrated || old.Migrated
	}
	former := cmp.Or(s.takeTombstone(p.Name), s.activeOrRetired(p.Name))
	p.coverage = s.nextHistoryCoverage(&p, former)
	p.calendarEdit = s.nextCalendarEdit(&p, former)
	p.lifetimeStart = s.lifetimeQuotaStart(&p, s.activeOrRetired(p.Name))
	s.put(p)
}

// copyOverrideMetadata gives p what another policy has recorded about its overrides and grants.
func (p *Policy) copyOverrideMetadata(from *Policy) {
	p.Overrides = from.Overrides
	p.lengths = from.lengths
	p.days = from.days
	p.zeros = from.zeros
	p.grants = from.grants
}

// Mark makes the policy with that name one that may have overrides, at now, unix ns, if it is not.
// It returns the mark that they must have; 0 if there is no such policy.
func (s *Set) Mark(name string, now int64) int64 {
	old := s.byName[name]
	if old == nil || old.Overrides > 0 {
		return old.generation()
	}
	p := old.Policy
	p.Overrides = max(now, s.maxGeneration+1) // later than that of any policy before
	s.put(p)
	return p.Overrides
}

// MarkGrants records that the keys of a policy, which Mark has marked, may have grants. Only then must checks look for
// any, and its deletion count them on all shards. It reports whether that is new.
func (s *Set) MarkGrants(name string) bool {
	old := s.byName[name]
	if old.generation() == 0 || old.grants {
		return false
	}
	p := old.Policy
	p.grants = true
	s.put(p)
	return true
}

// HasGrants reports whether MarkGrants has nothing to add.
func (p *Policy) HasGrants() bool { return p.grants }

func (n *Named) generation() int64 {
	if n == nil {
		return 0
	}
	return n.Overrides
}

// Unmarked says whether overrides of old do not count in s any more.
func (s *Set) Unmarked(old *Set) bool {
	for name, p := range old.byName {
		if p.Overrides > 0 && s.activeOrRetired(name).generation() != p.Overrides {
			return true
		}
	}
	for name, p := range old.retired {
		if p.Overrides > 0 && s.activeOrRetired(name).generation() != p.Overrides {
			return true
		}
	}
	return false
}

// put adds a policy or replaces the one of its name, whose counts go on.
func (s *Set) put(p Policy) {
	s.edits++
	var slot uint32
	if old := s.activeOrRetired(p.Name); old != nil {
		slot = old.Slot
		s.deleteRetired(p.Name)
	} else {
		slot = s.allocStatsSlot()
	}
	if s.byName[p.Name] == nil && IsRule(p.Name) {
		s.rules++
	}
	s.maxGeneration = max(s.maxGeneration, p.Overrides, p.coverage.epoch, p.calendarEdit.at)
	s.tierBytes += len(p.Tiers.packed)
	if p.HasLapsed() || p.calendarEdit.at != 0 {
		s.edits++ // its record may exceed editBytes
	}
	n := newNamed(p, slot)
	n.buildTierPolicies()
	s.byName[p.Name] = &n
}

// allocStatsSlot takes a slot that no policy has.
func (s *Set) allocStatsSlot() uint32 {
	if s.slotInUse == nil {
		s.slotInUse = make([]bool, len(s.byName)+1)
		take := func(o *Named) {
			i := int(o.Slot - firstSlot)
			for i >= len(s.slotInUse) {
				s.slotInUse = append(s.slotInUse, false)
			}
			s.slotInUse[i] = true
		}
		for _, o := range s.byName {
			take(o)
		}
		for _, o := range s.retired {
			take(o.Named)
		}
	}
	for s.nextSlot < len(s.slotInUse) && s.slotInUse[s.nextSlot] {
		s.nextSlot++
	}
	slot := firstSlot + uint32(s.nextSlot)
	s.nextSlot++
	s.newSlots = append(s.newSlots, slot)
	return slot
}

// Delete forgets a policy and reports whether there was one.
func (s *Set) Delete(name string) bool {
	if old := s.byName[name]; old != nil {
		s.addTombstone(old)
	}
	return s.remove(name)
}

// remove is Delete without a tombstone.
func (s *Set) remove(name string) bool {
	if s.byName[name] == nil {
		return false
	}
	s.edits++
	s.maxDeletedLifetimeStart = max(s.maxDeletedLifetimeStart, s.byName[name].lifetimeStart)
	delete(s.byName, name)
	if IsRule(name) {
		s.rules--
	}
	return true
}
