// Package policy parses, validates, formats and encodes policies (named limits) and their overrides. POLICY SET,
// inline limits and the policies file share this one form, and its list of algorithms and options.
//
// Applications may import it, to define policies for package engine. It decides nothing: the keyspace stores
// policies, and package limit has the arithmetic.
//
// A Policy is a plain value, and the functions here share no state, so any
// goroutine may call anything.
package policy

import (
	"cmp"
	"errors"
	"fmt"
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

	recording recording // of its History; a Set gives it
	since     int64     // when a lifetime quota began, unix seconds; a Set gives it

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

var unitWords = [...]string{"requests", "content-bytes", "concurrent-requests"}

// String is the word of POLICY SET.
func (u Unit) String() string { return wordOf(unitWords[:], int(u)) }

// FailMode says how a request is answered when no decision can be made.
type FailMode uint8

// The numbers are stored in files: never renumber.
const (
	FailDefault FailMode = 0 // of a policy: as the server's --fail says
	FailError   FailMode = 1 // with an error
	FailOpen    FailMode = 2 // allowed
	FailClosed  FailMode = 3 // refused, with a wait of a second
	FailLocal   FailMode = 4 // by this process's share of the limit, in its own memory
)

// FailModes are the modes that can be chosen.
var FailModes = [...]FailMode{FailError, FailOpen, FailClosed, FailLocal}

var failWords = [...]string{"default", "error", "open", "closed", "local"}

// String is the word of POLICY SET, and "default" for FailDefault, which is
// said by leaving the option out.
func (m FailMode) String() string { return wordOf(failWords[:], int(m)) }

// Result is the answer of mode open or closed to a request under a limit of most units, 0 if that is unknown.
func (m FailMode) Result(most, cost int64, how limit.Mode) limit.Result {
	switch {
	case m == FailClosed:
		return limit.Result{Limit: most, WaitMs: 1000}
	case how != limit.AtMost:
		return limit.Result{Limit: most, Allowed: 1}
	case most > 0:
		cost = min(cost, most)
	}
	return limit.Result{Limit: most, Allowed: cost}
}

// ParseFailMode reads the word of a mode that can be chosen, in any case.
func ParseFailMode(word []byte) (m FailMode, ok bool) {
	for _, m := range FailModes {
		if isWord(word, m.String()) {
			return m, true
		}
	}
	return FailDefault, false
}

func wordOf(words []string, i int) string {
	if i < len(words) {
		return words[i]
	}
	return "unknown"
}

// Algorithm is the word of the policy's algorithm, "unknown" if its kind has
// none.
func (p *Policy) Algorithm() string { return AlgorithmOf(p.Kind).Word }

// Check says whether everything is in bounds, for a policy that a program made
// or that was stored. It accepts what the parsers here can return and nothing
// else: so all times are whole milliseconds, as commands can give no others.
func (p *Policy) Check() error {
	if p.Name != "" {
		if err := CheckName([]byte(strings.TrimPrefix(p.Name, "@"))); err != nil {
			return err
		}
	}
	if err := checkLimit(p.Kind, p.Limit); err != nil {
		return err
	}
	switch {
	case int(p.Unit) >= len(unitWords):
		return fmt.Errorf("unknown unit %d", p.Unit)
	case int(p.Fail) >= len(failWords):
		return fmt.Errorf("unknown failure mode %d", p.Fail)
	case p.Jitter > 100:
		return fmt.Errorf("jitter must be 0 to 100 percent, not %d", p.Jitter)
	case p.Scale < 1 || p.Scale > 100:
		return fmt.Errorf("scale must be 1 to 100 percent, not %d", p.Scale)
	case p.Overrides < 0:
		return fmt.Errorf("the mark of overrides must not be below 0, as %d is", p.Overrides)
	case p.lengths != prefixLengths{} && p.Overrides == 0, p.lengths[2]>>32 != 0:
		return errors.New("the prefix lengths of overrides are none that it can have")
	case p.Migrated && !IsRule(p.Name):
		return errors.New("only a rule has counters to migrate")
	case p.Zone != nil && p.Kind != limit.KindCalendar:
		return fmt.Errorf("%s has no time zone", p.Algorithm())
	case p.Day != 0 && !monthly(p.Kind, p.Limit):
		return errors.New("only a calendar window of a month has a billing day")
	case p.Day == 1 || p.Day > calendar.MaxDay:
		return fmt.Errorf("a billing day must be 2 to 31, or 0 for the 1st, not %d", p.Day)
	case (p.days || p.zeros || p.grants) && p.Overrides == 0:
		return errors.New("it has grants or overrides with a billing day or the limit 0, but no mark of overrides")
	case isZeroQuota(p.Kind, p.Limit) && (p.Name == "" || IsRule(p.Name)):
		return errors.New("only a policy with a name can have the limit 0")
	}
	return cmp.Or(p.checkHorizon(), p.checkHistory(), p.checkLifetime(), p.checkTiers(), p.Ban.check())
}

func checkLimit(kind limit.Kind, p limit.Params) error {
	if view.Period(p)%limit.MinPeriod != 0 {
		return fmt.Errorf("a period must be whole milliseconds, not %d ns", view.Period(p))
	}
	switch kind {
	case limit.KindBucket, limit.KindLeak:
		return limit.BucketLimitOf(p).Check()
	case limit.KindFixed, limit.KindSliding, limit.KindLog, limit.KindLeases:
		if view.Rate(p).Count != 0 {
			return fmt.Errorf("%s has no rate", (&Policy{Kind: kind}).Algorithm())
		}
		// A lease's time to live has the bounds of a period.
		return limit.WindowLimitOf(p).Check(kind)
	case limit.KindCalendar:
		if view.Rate(p).Count != 0 || view.Period(p) != periodOf(view.Period(p)).usual {
			return errors.New("a calendar window is a day, week, month, year or lifetime")
		}
		if view.Units(p) == 0 {
			return nil
		}
		return limit.WindowLimitOf(p).Check(kind)
	}
	return fmt.Errorf("no algorithm has kind %d", kind)
}

func (b Ban) check() error {
	if b == (Ban{}) {
		return nil
	}
	if b.After < 1 || b.After > limit.MaxUnits {
		return errors.New("a ban must come after 1 to 9007199254740991 refusals")
	}
	for _, ns := range [...]int64{b.Within, b.For} {
		if ns < limit.MinPeriod || ns > limit.MaxPeriod || ns%limit.MinPeriod != 0 {
			return fmt.Errorf("a ban's times must be whole milliseconds from 1 ms to 2^61 ns, not %d ns", ns)
		}
	}
	return nil
}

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
