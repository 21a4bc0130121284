package policy

import (
	"strconv"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// Override is an exception for one key of a policy.
type Override struct {
	Rule  Rule
	Limit limit.Params   // with OtherLimit: holds in place of the policy's; with Times and Plus: A is the number
	Zone  *calendar.Zone // of that limit, or of Day; nil: the policy's
	Note  string         // for people, up to MaxNote bytes
	Until int64          // when it ends, unix ns; math.MaxInt64: never. Day and its Zone do not end
	Day   uint8          // billing day under a monthly calendar window, 1 to 31; 0: the policy's
}

// Rule says what holds for the key.
type Rule uint8

// The numbers are stored in files: never renumber.
const (
	OtherLimit Rule = 1 // a limit of its own
	Open       Rule = 2 // it is always allowed, and nothing is consumed
	Block      Rule = 3 // it is always refused
	SameLimit  Rule = 5 // the policy's limit, from a billing day of its own
	Times      Rule = 6 // a multiple of the limit that it would otherwise have
	Plus       Rule = 7 // that limit and some more units

	otherZone Rule = 4 // only stored: OtherLimit with a Zone
)

// Decides reports whether the rule answers requests without a limit.
func (r Rule) Decides() bool { return r == Open || r == Block }

// Raises reports whether the rule depends on the limit that the key would otherwise have.
func (r Rule) Raises() bool { return r == Times || r == Plus }

// Suits reports whether the override counts under p. A limit does not after p has got another algorithm.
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

// Apply gives p the limit, the time zone and the billing day of the override, as far as it has them.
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

// Words are the arguments of OVERRIDE SET that say what holds for a key of p. OPEN and BLOCK stand alone, also
// if the key has a billing day.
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
