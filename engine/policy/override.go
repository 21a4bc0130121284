package policy

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/calendar"
	"github.com/stint-dev/stint/engine/limit"
)

// Override is an exception for one key of a policy.
type Override struct {
	Rule  Rule
	Limit limit.Params   // with OtherLimit: holds in place of the policy's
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

	otherZone Rule = 4 // only stored: OtherLimit with a Zone
)

// Decides reports whether the rule answers requests without a limit.
func (r Rule) Decides() bool { return r == Open || r == Block }

// MaxNote is the longest note of an override, bytes.
const MaxNote = 256

// overrideFormat is the first byte of what Append writes. No number begins like it.
const overrideFormat = 1

// Append appends the override, but for its end, in a form that Decode reads:
//
//	format, rule, mark (uvarint), with a limit A, B, C (uvarints), with otherZone the
//	length of the zone's name and that, note to the end
//
// mark is the Overrides of the policy that it is for. With a billing day, the form is overrideFormat2.
func (o *Override) Append(dst []byte, mark int64) []byte {
	if o.Day != 0 {
		return o.appendWithDay(dst, mark)
	}
	rule := o.Rule
	if o.Zone != nil {
		rule = otherZone
	}
	dst = binary.AppendUvarint(append(dst, overrideFormat, byte(rule)), uint64(mark))
	if o.Rule == OtherLimit {
		for _, x := range [...]int64{o.Limit.A, o.Limit.B, o.Limit.C} {
			dst = binary.AppendUvarint(dst, uint64(x))
		}
	}
	if o.Zone != nil {
		dst = appendZone(dst, o.Zone)
	}
	return append(dst, o.Note...)
}

// Decode reads what Append wrote for a key of p, but for the note, which it returns. It is
// false for an override that does not count: p was deleted since, or its limit is none of p's algorithm.
func (o *Override) Decode(b []byte, p *Policy) (note []byte, ok bool) {
	if len(b) < 2 || (b[0] != overrideFormat && b[0] != overrideFormat2) {
		return nil, false
	}
	format := b[0]
	*o = Override{Rule: Rule(b[1])}
	mark, b := number(b[2:])
	if mark != p.Overrides || b == nil {
		return nil, false
	}
	if format == overrideFormat2 {
		return o.decodeWithDay(b, p)
	}
	switch o.Rule {
	case Open, Block:
		return b, true
	case OtherLimit, otherZone:
		b = o.decodeLimit(b)
		if o.Rule == otherZone {
			o.Rule = OtherLimit
			o.Zone, b = storedZone(b)
			if p.Kind != limit.KindCalendar {
				return nil, false
			}
		}
		return b, b != nil && checkLimit(p.Kind, o.Limit) == nil
	}
	return nil, false
}

// decodeLimit reads the limit and returns the bytes after it, or nil.
func (o *Override) decodeLimit(b []byte) []byte {
	o.Limit.A, b = number(b)
	o.Limit.B, b = number(b)
	o.Limit.C, b = number(b)
	return b
}

// Owns reports whether b, which Override.Append wrote, has the mark of the policy.
func (p *Policy) Owns(b []byte) bool {
	if len(b) < 2 {
		return false
	}
	mark, rest := number(b[2:])
	return rest != nil && mark == p.Overrides
}

// number reads a number and returns the bytes after it, or nil if b does not begin with one.
func number(b []byte) (int64, []byte) {
	x, n := binary.Uvarint(b)
	if n <= 0 || x > 1<<63-1 {
		return 0, nil
	}
	return int64(x), b[n:]
}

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

// ParseOverride reads the arguments of OVERRIDE SET after the key, at least one: what holds for a key of p, and
// options. length is how long it does, ns; 0: until it is deleted.
func ParseOverride(p *Policy, args [][]byte) (o Override, length int64, err *Error) {
	a := findAlgorithm([]byte(p.Algorithm()))
	at := 1
	switch {
	case isWord(args[0], "open"):
		o.Rule = Open
	case isWord(args[0], "block"):
		o.Rule = Block
	case isWord(args[0], "day"):
		o.Rule, at = SameLimit, 0
	case findAlgorithm(args[0]) != nil || (len(args[0]) > 0 && args[0][0] >= 'A'):
		words := "OPEN, BLOCK"
		if monthly(p.Kind, p.Limit) {
			words += ", DAY"
		}
		return o, 0, invalid(0, "override", args[0], fmt.Sprintf("%s, or %s and %s as for %s", words, a.params[0], a.params[1], a.word))
	default:
		o.Rule = OtherLimit
		o.Limit, at, err = a.parsePhrase(args)
		if err != nil {
			return o, 0, err
		}
		if at == 0 {
			return o, 0, tooFew(0, a.params[0], a.params[1:])
		}
	}
	options, want := [][]string{{"FOR", "period"}, {"NOTE", "text"}, {"TZ", "zone"}, {"DAY", "day"}}, "FOR, NOTE, TZ or DAY"
	if o.Rule.Decides() || (o.Rule == OtherLimit && p.Kind != limit.KindCalendar) {
		options, want = options[:2], "FOR or NOTE"
	}
	for seen := [4]bool{}; at < len(args); at += 2 {
		i := slices.IndexFunc(options, func(o []string) bool { return isWord(args[at], strings.ToLower(o[0])) })
		switch {
		case i < 0:
			return o, 0, invalid(at, "option", args[at], want)
		case seen[i]:
			return o, 0, &Error{Text: "option " + options[i][0] + " is given twice", Index: at}
		case at+1 == len(args):
			return o, 0, tooFew(at, options[i][0], options[i][1:])
		}
		seen[i] = true
		switch value := args[at+1]; options[i][0] {
		case "FOR":
			if o.Rule == SameLimit {
				return o, 0, &Error{Text: "FOR ends a limit, OPEN or BLOCK, but not a billing day: that lasts until OVERRIDE DEL", Index: at}
			}
			var ok bool
			if length, ok = limit.ParsePeriod(value); !ok {
				return o, 0, invalid(at+1, "time after FOR", value, WantPeriod(value))
			}
		case "NOTE":
			if len(value) > MaxNote {
				return o, 0, invalid(at+1, "note", value, "at most "+strconv.Itoa(MaxNote)+" bytes")
			}
			o.Note = string(value)
		case "TZ":
			o.Zone, err = findZone(at+1, value)
			if err != nil {
				return o, 0, err
			}
		case "DAY":
			by := *p
			o.Apply(&by)
			o.Day, err = dayFor(by.Kind, by.Limit, at+1, value)
			if err != nil {
				return o, 0, err
			}
		}
	}
	return o, length, nil
}

// Words are the arguments of OVERRIDE SET that say what holds for a key of p. OPEN and BLOCK stand alone, also
// if the key has a billing day.
func (o *Override) Words(p *Policy) []string {
	switch o.Rule {
	case Open:
		return []string{"OPEN"}
	case Block:
		return []string{"BLOCK"}
	case SameLimit:
		words := []string{"DAY", strconv.Itoa(int(o.Day))}
		if o.Zone != nil {
			words = append(words, "TZ", o.Zone.String())
		}
		return words
	}
	own := Policy{Kind: p.Kind, Limit: o.Limit, Zone: o.Zone, Scale: 100}
	if monthly(p.Kind, o.Limit) {
		own.Day = o.Day
	}
	return own.Words()[1:]
}
