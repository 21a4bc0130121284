package policy

import (
	"strconv"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// Override changes a policy for one key.
type Override struct {
	Rule  Rule
	Limit limit.Params   // for OtherLimit, replaces the policy's limit; for Times and Plus, A is the factor or the added units
	Zone  *calendar.Zone // time zone for Limit or Day; nil means the policy's zone
	Note  string         // free-form comment, up to MaxNote bytes
	Until int64          // expiry in unix ns, or math.MaxInt64 for never; Day and its Zone do not expire
	Day   uint8          // billing day under a monthly calendar window, 1 to 31; 0 means the policy's day
}

// Rule is the type of an override.
type Rule uint8

// The numbers are stored in files: never renumber.
const (
	OtherLimit Rule = 1 // the key has its own limit
	Open       Rule = 2 // the key is exempt: always allowed, and nothing is consumed
	Block      Rule = 3 // the key is blocked: denied regardless of its usage
	SameLimit  Rule = 5 // the key has the policy's limit, but its own billing day
	Times      Rule = 6 // the key's limit is multiplied by a factor
	Plus       Rule = 7 // the key's limit is raised by a number of units

	otherZone Rule = 4 // encodes OtherLimit with a Zone; appears only in stored records
)

// Decides reports whether the rule allows or denies requests outright, without checking a limit.
func (r Rule) Decides() bool { return r == Open || r == Block }

// Raises reports whether r is Times or Plus, which raise the key's limit instead of replacing it.
func (r Rule) Raises() bool { return r == Times || r == Plus }

// Suits reports whether the override is valid under p. A key's own limit may become invalid when p's algorithm
// changes.
func (o *Override) Suits(p *Policy) bool {
	if o.Rule != OtherLimit {
		return true
	}
	if o.Zone != nil && p.Kind != limit.KindCalendar {
		return false
	}
	return checkLimit(p.Kind, o.Limit) == nil && isLifetime(p.Kind, o.Limit) == p.IsLifetime()
}

// MaxNote is the longest note of an override, bytes.
const MaxNote = 256

// Apply copies the override's limit, time zone and billing day to p, skipping any that are not set.
func (o *Override) Apply(p *Policy) {
	if o.Rule == OtherLimit {
		p.Limit = o.Limit
	}
	if o.Zone != nil {
		p.Zone = o.Zone
	}
	if o.Day != 0 {
		p.Day = o.Day
	}
}

// Words formats the override as arguments of OVERRIDE SET for a key of p, without FOR and NOTE. For OPEN, BLOCK and
// relative raises (Times and Plus), it omits the key's billing day.
func (o *Override) Words(p *Policy) []string {
	switch o.Rule {
	case Open:
		return []string{"OPEN"}
	case Block:
		return []string{"BLOCK"}
	case Times:
		return []string{"x" + strconv.FormatInt(view.Raise(o.Limit), 10)}
	case Plus:
		return []string{"+" + strconv.FormatInt(view.Raise(o.Limit), 10)}
	case SameLimit:
		args := []string{"DAY", strconv.Itoa(int(o.Day))}
		if o.Zone != nil {
			args = append(args, "TZ", o.Zone.String())
		}
		return args
	}
	own := Policy{Kind: p.Kind, Limit: o.Limit, Zone: o.Zone, Scale: 100}
	if isMonthly(p.Kind, o.Limit) {
		own.Day = o.Day
	}
	return own.Words()[1:]
}
