package answer

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// Fields says which header fields tell callers about their limits. The zero value sends none.
type Fields uint8

// Each of these is a set of fields. They can be combined.
const (
	RateLimit       Fields = 1 << iota // RateLimit and RateLimit-Policy, as in draft 11 of the IETF
	RateLimitDraft6                    // RateLimit-Limit, -Remaining and -Reset, as in draft 6 and earlier
	XRateLimit                         // X-RateLimit-Limit, -Remaining and -Reset in seconds
	XRateLimitEpoch                    // the same, but -Reset is a Unix time
	RetryAfterMs                       // retry-after-ms in addition to Retry-After, which some SDKs prefer
)

// RateLimitDraft7 is the former name of RateLimitDraft6. Draft 7 itself merged the three fields into one.
const RateLimitDraft7 = RateLimitDraft6

var fieldNames = []string{"ratelimit", "ratelimit-draft-6", "x-ratelimit", "x-ratelimit-epoch", "retry-after-ms"}

// ParseFields reads names like "ratelimit" and "x-ratelimit"; "none" alone means no fields.
func ParseFields(names []string) (f Fields, err error) {
	if len(names) == 1 && names[0] == "none" {
		return 0, nil
	}
	for _, name := range names {
		if name == "ratelimit-draft-7" { // see RateLimitDraft7
			name = "ratelimit-draft-6"
		}
		i := slices.Index(fieldNames, name)
		if i < 0 {
			return 0, fmt.Errorf("unknown header fields %q: want %s or none", name, strings.Join(fieldNames, ", "))
		}
		f |= 1 << i
	}
	if f&XRateLimit != 0 && f&XRateLimitEpoch != 0 {
		return 0, fmt.Errorf("x-ratelimit and x-ratelimit-epoch are the same header fields: choose one")
	}
	return f, nil
}

// most is how many limits a caller hears of. nginx accepts 4 kB of header fields, with the problem document.
const most = 8

// Set sets the header fields for a caller. If the request is refused, they also say when to try again, and
// that the answer must not be cached. Problem returns its body.
func (f Fields) Set(h http.Header, d *Decision, now time.Time) {
	var policies string
	f.Each(d, now, func(name, value string) {
		switch name { // the usual pair, which Header.Set would respell and allocate one by one
		case "RateLimit-Policy":
			policies = value
		case "RateLimit":
			pair := []string{policies, value}
			h["Ratelimit-Policy"], h["Ratelimit"] = pair[:1:1], pair[1:]
		default:
			h.Set(name, value)
		}
	})
}

// Each calls set with each of these fields.
func (f Fields) Each(d *Decision, now time.Time, set func(name, value string)) {
	if !d.Allowed {
		set("Cache-Control", "no-store")
		set("Content-Type", "application/problem+json")
		if d.Wait != Never {
			set("Retry-After", decimal(Seconds(d.Wait)))
			if f&RetryAfterMs != 0 {
				set("Retry-After-Ms", decimal(ceil(d.Wait, time.Millisecond)))
			}
		}
	}
	limits := slices.DeleteFunc(d.told(make([]Limit, 0, usual)), func(l Limit) bool { // without those that a failure mode has answered
		return l.Quota <= 0 || l.Reason == "open" || l.Reason == "closed"
	})
	if len(limits) == 0 {
		return
	}
	limits = limits[:min(len(limits), most)]
	if f&RateLimit != 0 {
		policies, states := make([]byte, 0, 128), make([]byte, 0, 128) // on the stack
		for i := range limits {
			policies, states = limits[i].appendPolicy(policies), limits[i].appendState(states)
		}
		both := string(policies) + string(states) // one allocation
		set("RateLimit-Policy", both[:len(policies)])
		set("RateLimit", both[len(policies):])
	}
	first := &limits[0]
	three := func(prefix string, reset int64) {
		set(prefix+"Limit", decimal(first.Quota))
		set(prefix+"Remaining", decimal(max(0, first.Remaining)))
		if first.Reset != Never { // as for a caller who is blocked forever
			set(prefix+"Reset", decimal(reset))
		}
	}
	if f&RateLimitDraft6 != 0 {
		three("RateLimit-", first.seconds())
	}
	if f&XRateLimit != 0 {
		three("X-RateLimit-", first.seconds())
	}
	if f&XRateLimitEpoch != 0 {
		three("X-RateLimit-", now.Add(time.Second-1).Unix()+first.seconds())
	}
}

// maxInteger is the largest integer of a structured field (RFC 9651).
const maxInteger = 999_999_999_999_999

// appendPolicy appends "name";q=20;w=12 to a list.
func (l *Limit) appendPolicy(b []byte) []byte {
	quota, window := l.Advertised()
	b = appendParameter(l.appendName(b), 'q', quota)
	switch l.Unit {
	case policy.ContentBytes, policy.ConcurrentRequests:
		b = append(append(append(b, `;qu="`...), l.Unit.String()...), '"')
	}
	if window > 0 {
		b = appendParameter(b, 'w', window)
	}
	return b
}

// appendState appends "name";r=19;t=1 to a list.
func (l *Limit) appendState(b []byte) []byte {
	b = appendParameter(l.appendName(b), 'r', max(0, l.Remaining))
	if l.Allowed || l.Wait != Never {
		b = appendParameter(b, 't', l.seconds())
	}
	return b
}

// appendName appends the name of the limit, which named has made printable, as a string.
func (l *Limit) appendName(b []byte) []byte {
	if len(b) > 0 {
		b = append(b, ", "...)
	}
	return append(append(append(b, '"'), l.Name...), '"')
}

func appendParameter(b []byte, name byte, value int64) []byte {
	return strconv.AppendInt(append(b, ';', name, '='), min(value, maxInteger), 10)
}

// seconds returns for how long no more than Remaining can be used. For a refused request, that is until it
// can pass.
func (l *Limit) seconds() int64 {
	switch {
	case l.Allowed && l.Reset <= 0:
		return 0
	case l.Allowed:
		return Seconds(cmp.Or(l.Next, l.Reset))
	case l.Wait == Never:
		return Seconds(l.Reset)
	}
	return Seconds(l.Wait)
}

// Seconds returns d in whole seconds, rounded up, and at least 1.
func Seconds(d time.Duration) int64 { return ceil(d, time.Second) }

func ceil(d, unit time.Duration) int64 { return max(1, int64(d/unit)+min(1, int64(d%unit))) }

// decimal writes n for a header field.
func decimal(n int64) string { return strconv.FormatInt(min(n, maxInteger), 10) }

// when returns a sentence that says how long to wait.
func when(wait time.Duration) string {
	if wait == Never {
		return "Waiting does not help."
	}
	n, unit := Seconds(wait), "second"
	for _, larger := range []struct {
		name    string
		seconds int64
	}{{"day", 24 * 60 * 60}, {"hour", 60 * 60}, {"minute", 60}} {
		if n > 2*larger.seconds {
			n, unit = (n+larger.seconds-1)/larger.seconds, larger.name
			break
		}
	}
	if n != 1 {
		unit += "s"
	}
	return fmt.Sprintf("Try again in %d %s.", n, unit)
}
