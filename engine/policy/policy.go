// Package policy parses, validates, formats and encodes policies (named limits) and their overrides. POLICY SET,
// inline limits and the policies file share this one form, and its list of algorithms and options.
//
// Applications may import it, to define policies for package engine. It decides nothing: the keyspace stores
// policies, and package limit has the arithmetic.
//
// A Policy is a plain value, and the functions here share no state, so any
// goroutine may call anything.
//
// Files: parse*, validate.go and codec.go read, check and encode one policy. set* hold the policies of a keyspace.
// A feature with files of its own, such as override*, tiers* or history*, is parsed and validated there.
package policy

import (
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/internal/view"
	"github.com/stint-dev/stint/engine/limit"
)

// MaxName is the longest name of a policy, bytes.
const MaxName = 64

// Policy is a limit with all that is to be known to apply it. It can be
// compared with ==.
type Policy struct {
	Name    string       // 1 to MaxName of [A-Za-z0-9_.-]; empty for an inline one
	Kind    limit.Kind   // of the state under its keys; says the algorithm
	Limit   limit.Params // in the form of the kind; of leases: A limit, B 0, C time to live (ns); of calendar windows: A limit, B 0, C usual length (ns)
	Unit    Unit
	Fail    FailMode
	Shadow  bool   // decide, count, and let everybody pass
	Jitter  uint8  // percent that waits are lengthened by at most, 0 to 100
	Scale   uint8  // percent of the limit that is admitted, 1 to 100; 100 where nothing is said
	Day     uint8  // billing day of a monthly calendar window, 2 to 31; 0: the 1st
	History uint16 // how many past periods of a calendar window are kept for each key, up to 1000
	Ban     Ban
	Zone    *calendar.Zone // of a calendar window; nil: UTC
	Horizon int64          // of the loans of a token bucket, ns; 0: the server chooses; NoLoans: it lends nothing
	Tiers   Tiers          // higher limits that a check can name
	File    bool           // it comes from the policies file: POLICY SET must not change it

	// Overrides is the mark of the overrides that count for its keys; 0: it never had one.
	// Those with another mark belong to a policy that was here before. A Set gives it.
	Overrides int64
	lengths   prefixLengths // of the networks among them
	days      bool          // some of them may have a billing day
	zeros     bool          // some of them may have the limit 0
	grants    bool          // its keys may have grants, which have that mark too

	coverage      historyCoverage // of its History; a Set gives it
	lifetimeStart int64           // when a lifetime quota began, unix seconds; a Set gives it

	calendarEdit calendarEdit // a Set gives it

	// Migrated, in the record of a rule, says that none of its counters is left under a former key.
	Migrated bool
}

// Ban refuses a key for some time after it was refused too often. The zero Ban
// is none.
type Ban struct {
	After  int64 // refusals that lead to it, 1 to limit.MaxUnits; 0: no ban
	Within int64 // length of the fixed window in which they count, ns, as a window's period
	For    int64 // how long it lasts, ns, in the same bounds
}

// Unit says what a limit counts, for headers and metrics.
type Unit uint8

// The numbers are stored in files: never renumber.
const (
	Requests           Unit = 0
	ContentBytes       Unit = 1
	ConcurrentRequests Unit = 2
)

var unitNames = [...]string{"requests", "content-bytes", "concurrent-requests"}

// String is the word of POLICY SET.
func (u Unit) String() string { return enumName(unitNames[:], int(u)) }

func enumName(names []string, i int) string {
	if i < len(names) {
		return names[i]
	}
	return "unknown"
}

// Algorithm is the word of the policy's algorithm, "unknown" if its kind has
// none.
func (p *Policy) Algorithm() string { return AlgorithmOf(p.Kind).Word }

// Window is the time in which the whole limit can be used once, ns: a period, that of a calendar window at now
// (unix ns), or how long a bucket takes to fill. Leases and lifetime quotas have none, which is 0.
func (p *Policy) Window(now int64) int64 {
	switch p.Kind {
	case limit.KindBucket, limit.KindLeak:
		return limit.BucketLimitOf(p.Limit).FillNs()
	case limit.KindFixed, limit.KindSliding, limit.KindLog:
		return view.Period(p.Limit)
	case limit.KindCalendar:
		if p.IsLifetime() {
			return 0
		}
		l := limit.CalendarLimitOf(p.At(now))
		return l.End - l.Start
	}
	return 0
}

// Words are the arguments of POLICY SET after the name that make this policy:
// the algorithm, its parameters, the options that differ from the
// defaults, and the tiers, always written alike. For a policy that Check accepts, Parse gives
// it back, but for File.
func (p *Policy) Words() []string {
	args := []string{p.Algorithm(), strconv.FormatInt(view.Units(p.Limit), 10), Pace(p.Kind, p.Limit)}
	for i := range options {
		if w := options[i].format(p); w != nil {
			args = append(append(args, strings.ToUpper(options[i].word)), w...)
		}
	}
	return append(args, p.TierWords()...)
}

// Pace is the second parameter of an algorithm as POLICY SET has it: a rate, a period or a time to live. p is the limit
// of a policy, or of a key.
func Pace(k limit.Kind, p limit.Params) string {
	switch k {
	case limit.KindBucket, limit.KindLeak:
		return limit.BucketLimitOf(p).Rate.String()
	case limit.KindCalendar:
		return calendarPeriodOf(view.Length(p)).word
	}
	return limit.PeriodString(view.Period(p))
}
