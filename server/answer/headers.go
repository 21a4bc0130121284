package answer

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Fields says which header fields tell callers about their limits. The zero value sends none.
type Fields uint8

// Each constant selects a set of header fields. They can be combined with |.
const (
	RateLimit       Fields = 1 << iota // RateLimit and RateLimit-Policy, as in draft 11 of the IETF
	RateLimitDraft6                    // RateLimit-Limit, -Remaining and -Reset, as in draft 6 and earlier
	XRateLimit                         // X-RateLimit-Limit, -Remaining and -Reset in seconds
	XRateLimitEpoch                    // like XRateLimit, but -Reset is a Unix time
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
		return 0, fmt.Errorf("x-ratelimit and x-ratelimit-epoch set the same header fields: choose one")
	}
	return f, nil
}

// maxShownLimits is the maximum number of limits reported to a caller. nginx accepts only 4 kB of headers, and it
// receives the JSON error body in a header too.
const maxShownLimits = 8

// Set sets the rate limit headers for d in h. For a denied request, it also sets headers that say when to retry and
// that forbid caching. Decision.Problem returns the matching body.
func (f Fields) Set(h http.Header, d *Decision, now time.Time) {
	r := renderers.Get().(*Renderer)
	defer renderers.Put(r)
	r.header.Reset()
	r.EachField(f, d, now, r.header.Add)
	r.header.CopyTo(h)
}

// Each calls set for each header that Set would write.
func (f Fields) Each(d *Decision, now time.Time, set func(name, value string)) {
	r := renderers.Get().(*Renderer)
	defer renderers.Put(r)
	r.EachField(f, d, now, func(name string, value []byte) { set(name, string(value)) })
}

// EachField is like Fields.Each, but each value is valid only until set returns.
func (r *Renderer) EachField(f Fields, d *Decision, now time.Time, set func(name string, value []byte)) {
	if !d.Allowed {
		set("Cache-Control", r.bufferHeaderText("no-store"))
		set("Content-Type", r.bufferHeaderText("application/problem+json"))
		if d.Wait != Never {
			set("Retry-After", r.bufferHeaderInt(Seconds(d.Wait)))
			if f&RetryAfterMs != 0 {
				set("Retry-After-Ms", r.bufferHeaderInt(ceilToUnits(d.Wait, time.Millisecond)))
			}
		}
	}
	limits := r.advertisedLimits(d)
	if len(limits) == 0 {
		return
	}
	if f&RateLimit != 0 {
		r.value = r.value[:0]
		for _, l := range limits {
			r.value = append(appendListMember(r.value, r.name(l)), r.policyParameters(d, l.index)...)
		}
		set("RateLimit-Policy", r.value)
		r.value = r.value[:0]
		for _, l := range limits {
			r.value = d.Limits[l.index].appendRemainingAndReset(appendListMember(r.value, r.name(l)))
		}
		set("RateLimit", r.value)
	}
	first := &d.Limits[limits[0].index]
	setThree := func(quota, remaining, reset string, resetValue int64) {
		set(quota, r.bufferHeaderInt(first.Quota))
		set(remaining, r.bufferHeaderInt(max(0, first.Remaining)))
		if first.Reset != Never && !first.neverRenews() { // there may be no reset time, for example for a permanently blocked caller
			set(reset, r.bufferHeaderInt(resetValue))
		}
	}
	if f&RateLimitDraft6 != 0 {
		setThree("RateLimit-Limit", "RateLimit-Remaining", "RateLimit-Reset", first.resetSeconds())
	}
	if f&XRateLimit != 0 {
		setThree("X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset", first.resetSeconds())
	}
	if f&XRateLimitEpoch != 0 {
		setThree("X-RateLimit-Limit", "X-RateLimit-Remaining", "X-RateLimit-Reset", now.Add(time.Second-1).Unix()+first.resetSeconds())
	}
}

// policyKey is the cache key for the parameters of RateLimit-Policy. It holds all their inputs.
type policyKey struct {
	quota  int64
	window time.Duration
	rate   limit.Rate
	unit   policy.Unit
}

// policyParameters returns the RateLimit-Policy parameters of limit i. They are cached, because computing them
// takes several divisions and consecutive requests usually have the same policies.
func (r *Renderer) policyParameters(d *Decision, i int) []byte {
	l, last := &d.Limits[i], &r.lastPolicies[i%len(r.lastPolicies)]
	if key := (policyKey{l.Quota, l.Window, l.Rate, l.Unit}); key != last.key || last.parameters == nil {
		last.key, last.parameters = key, l.appendPolicyParams(last.parameters[:0])
	}
	return last.parameters
}

// bufferHeaderText copies s into the reusable buffer for header values, and returns the buffer.
func (r *Renderer) bufferHeaderText(s string) []byte {
	r.value = append(r.value[:0], s...)
	return r.value
}

// bufferHeaderInt formats n, capped at maxInteger, into the reusable buffer for header values, and returns the buffer.
func (r *Renderer) bufferHeaderInt(n int64) []byte {
	r.value = strconv.AppendInt(r.value[:0], min(n, maxInteger), 10)
	return r.value
}

// maxInteger is the largest integer of a structured field (RFC 9651).
const maxInteger = 999_999_999_999_999

// appendPolicyParams appends the parameters of the RateLimit-Policy header, such as ;q=20;w=12.
func (l *Limit) appendPolicyParams(b []byte) []byte {
	quota, window := l.Advertised()
	b = appendParameter(b, 'q', quota)
	switch l.Unit {
	case policy.ContentBytes, policy.ConcurrentRequests:
		b = append(append(append(b, `;qu="`...), l.Unit.String()...), '"')
	}
	if window > 0 {
		b = appendParameter(b, 'w', window)
	}
	return b
}

// appendRemainingAndReset appends the parameters of the RateLimit header, such as ;r=19;t=1.
func (l *Limit) appendRemainingAndReset(b []byte) []byte {
	b = appendParameter(b, 'r', max(0, l.Remaining))
	if (l.Allowed || l.Wait != Never) && !l.neverRenews() {
		b = appendParameter(b, 't', l.resetSeconds())
	}
	return b
}

// appendListMember appends the quoted name as the next member of a structured field list. name must need no
// escaping.
func appendListMember(b, name []byte) []byte {
	if len(b) > 0 {
		b = append(b, ", "...)
	}
	return append(append(append(b, '"'), name...), '"')
}

func appendParameter(b []byte, name byte, value int64) []byte {
	return strconv.AppendInt(append(b, ';', name, '='), min(value, maxInteger), 10)
}

// neverRenews reports whether l is a lifetime quota with no reset time to report. A lifetime quota does have one
// during a ban or a temporary block.
func (l *Limit) neverRenews() bool { return l.Lifetime && (l.Allowed || l.Wait == Never) }

// resetSeconds returns the reset time for the headers, in seconds. For an allowed request, it is the time until
// l.Remaining increases. For a denied request, it is the time until a retry can pass.
func (l *Limit) resetSeconds() int64 {
	switch {
	case l.neverRenews():
		return maxInteger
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
func Seconds(d time.Duration) int64 { return ceilToUnits(d, time.Second) }

func ceilToUnits(d, unit time.Duration) int64 { return max(1, int64(d/unit)+min(1, int64(d%unit))) }
