package redisimport

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/gateway/envoy"
	"github.com/stint-dev/stint/server/rules"
)

// envoyKey is a key that looks like a counter of envoyproxy/ratelimit. That service joins CACHE_KEY_PREFIX and the
// domain, each entry's key and value, and the start of the window with underscores. The unit is not in the key, but each
// hit sets the TTL to the unit plus a random jitter.
type envoyKey struct {
	name    string
	db      int
	start   int64 // unix seconds
	count   int64
	expires time.Time // zero: never

	outcome outcome // pending: converted, with nothing to explain
	detail  string
}

const (
	startDigits = 10

	// In seconds: twice the default of EXPIRATION_JITTER_MAX_SECONDS, and how far the service's clock may be ahead.
	maxJitter = 600
	maxSkew   = 5
)

// envoyKeys has the candidates of a pass, each once, although SCAN may repeat a key. They are held until the end, because
// several may add up to one counter.
type envoyKeys map[envoyKeyID]*envoyKey

type envoyKeyID struct {
	db   int
	name string
}

func (keys envoyKeys) collect(b *batch) {
	for _, e := range b.entries {
		start, isTime := parseWindowStart(e.key)
		if e.kind != stringKind || !isTime {
			continue
		}
		count, err := strconv.ParseUint(e.elements[0], 10, 63)
		if err == nil {
			keys[envoyKeyID{b.db, e.key}] = &envoyKey{name: e.key, db: b.db, start: start, count: int64(min(count, limit.MaxUnits)), expires: e.expires}
		}
	}
}

// parseWindowStart returns the number that ends a key, if the key has the form of that service's.
func parseWindowStart(key string) (start int64, ok bool) {
	cut := len(key) - startDigits - 1
	if cut < 0 || key[cut] != '_' || strings.Count(key[:cut], "_") < 2 {
		return 0, false
	}
	return limit.ParseUnits([]byte(key[cut+1:]))
}

// nameWithoutTimestamp returns the name without the start of the window.
func (k *envoyKey) nameWithoutTimestamp() string { return k.name[:len(k.name)-startDigits-1] }

// windowCounter is the counter of a descriptor in stint.
type windowCounter struct {
	key           string
	limit, period int64 // the period is in seconds; 0: the descriptor has a policy
}

// candidates are the counters of all descriptors that have one key.
type candidates struct {
	ofRules []windowCounter // whatever their unit

	// Those of limits that Envoy may have sent, with each unit that fits the key.
	sentOverRule    []windowCounter
	sentWithoutRule []windowCounter

	found    bool // there is a descriptor
	complete bool // there are no others
}

// envoyResolver finds the counters of keys at one instant.
type envoyResolver struct {
	rules  *rules.Envoy // nil: every key that is still in use has the outcome noRules
	prefix string
	clock  targetClock

	noRules outcome
	failure string // why the rules cannot be read
}

// hasPlausibleStart tells the start of a window from other numbers of ten digits, such as IDs.
func (r *envoyResolver) hasPlausibleStart(k *envoyKey) bool {
	const day = 24 * 60 * 60
	age := r.clock.ms/1000 - k.start
	return -day < age && age < 2*365*day+maxJitter
}

// resolveCounters returns the counters that continue from a key. Without any, it gives the key its outcome.
func (r *envoyResolver) resolveCounters(k *envoyKey) []windowCounter {
	c := r.findCandidates(k)
	all := c.ofRules
	now := r.clock.ms / 1000
	aligned, otherUnit := r.selectCounters(k, c)
	ownWindowEnded := slices.ContainsFunc(aligned, func(w windowCounter) bool { return k.start+w.period <= now && r.ttlFitsPeriod(k, w.period) })
	current := slices.DeleteFunc(slices.Clone(aligned), func(w windowCounter) bool { return now < k.start || k.start+w.period <= now })
	hasPolicy := slices.ContainsFunc(all, func(w windowCounter) bool { return w.period == 0 })
	monthEnd, isCalendarMonth := r.findMonthEnd(k)

	switch {
	case isCalendarMonth && monthEnd <= now:
		k.outcome = expired
	case isCalendarMonth && c.found:
		k.outcome = envoyCalendarMonth
	case len(current) > 0 && !hasPolicy && c.complete:
		if otherUnit {
			k.outcome, k.detail = envoyOtherUnit, joinKeys(current)
		} else if len(current) > 1 {
			k.outcome, k.detail = envoyAmbiguous, joinKeys(current)
		}
		return current
	case len(current) == 0 && (ownWindowEnded || r.hasWindowEnded(k, len(aligned) > 0)):
		k.outcome = expired
	case r.rules == nil:
		k.outcome, k.detail = r.noRules, r.failure
	case !c.complete:
		k.outcome, k.detail = envoyUndecidable, "it can be split in too many ways"
	case hasPolicy:
		k.outcome, k.detail = envoyPolicy, joinKeys(all)
	case len(all) > 0:
		k.outcome, k.detail = envoyOtherWindow, "it began at "+time.Unix(k.start, 0).UTC().Format(time.RFC3339)
	default:
		k.outcome, k.detail = envoyNoMatch, r.suggestPrefix(k)
		if r.prefix == "" && k.detail == "" && !r.containsDomain(k.nameWithoutTimestamp()) { // other limiters name their keys alike
			k.outcome = envoyNoDomain
		}
	}
	return nil
}

// selectCounters returns the counters in whose window a key can have counted. If the TTL rules out the units of the rules
// and fits another, they are those of limits that Envoy sends with that other unit.
//
// Only a second and a minute can both fit, since the jitter is longer than either. A TTL that fits no unit is ignored:
// the jitter may be configured longer.
func (r *envoyResolver) selectCounters(k *envoyKey, c candidates) (selected []windowCounter, otherUnit bool) {
	aligned := slices.DeleteFunc(slices.Clone(c.ofRules), func(w windowCounter) bool { return w.period == 0 || k.start%w.period != 0 })
	fitting := slices.DeleteFunc(slices.Clone(aligned), func(w windowCounter) bool { return !r.ttlFitsPeriod(k, w.period) })
	if len(fitting) > 0 {
		return append(fitting, c.sentWithoutRule...), false
	}
	if sent := slices.Concat(c.sentOverRule, c.sentWithoutRule); len(sent) > 0 {
		return sent, true
	}
	return aligned, false
}

// findCandidates splits a key into descriptors: those that the rules list, or else any of its domain.
func (r *envoyResolver) findCandidates(k *envoyKey) (c candidates) {
	joined, hasPrefix := strings.CutPrefix(k.nameWithoutTimestamp(), r.prefix)
	if r.rules == nil || !hasPrefix {
		return candidates{complete: true}
	}
	addUnlimited := func(domain []byte, entries []rules.EnvoyEntry) {
		c.found = true
		c.sentWithoutRule = r.appendSentLimitCounters(c.sentWithoutRule, k, domain, entries)
	}
	c.complete = r.rules.SplitCacheKey(joined, func(domain []byte, entries []rules.EnvoyEntry) {
		matches, err := envoy.Matches(r.rules, domain, [][]rules.EnvoyEntry{entries})
		if err != nil || matches[0].Limit.Policy == nil {
			addUnlimited(domain, entries)
			return
		}
		c.found = true
		l := matches[0].Limit
		w := windowCounter{key: string(l.Policy) + ":" + string(l.Key)}
		if policy.IsInline(l.Policy) { // fixed-window:limit:period
			parts := bytes.Split(l.Policy, []byte(":"))
			period, _ := limit.ParsePeriod(parts[2])
			w = windowCounter{string(l.Counter), parseIntOrZero(string(parts[1])), period / int64(time.Second)}
			c.sentOverRule = r.appendSentLimitCounters(c.sentOverRule, k, domain, entries)
		}
		if !slices.Contains(c.ofRules, w) {
			c.ofRules = append(c.ofRules, w)
		}
	})
	if !c.found {
		splitUnlistedDescriptors(r.rules, joined, addUnlimited)
	}
	return c
}

// appendSentLimitCounters appends a descriptor's counters under sent limits, for each unit that fits the key's start and TTL.
// Such a limit is unknown, but a counter holds only what was used, so the highest that Envoy can send stands in.
func (r *envoyResolver) appendSentLimitCounters(all []windowCounter, k *envoyKey, domain []byte, entries []rules.EnvoyEntry) []windowCounter {
	for _, unit := range rules.EnvoyUnits {
		period := int64(unit.Length / time.Second)
		if k.start%period != 0 || !r.ttlFitsPeriod(k, period) {
			continue
		}
		counter, err := envoy.SentCounter(r.rules, domain, entries, unit.Length)
		w := windowCounter{key: string(counter), limit: math.MaxUint32, period: period}
		if err == nil && !slices.Contains(all, w) {
			all = append(all, w)
		}
	}
	return all
}

// findMonthEnd recognizes a counter of USE_CALENDAR_MONTH_RATE_LIMIT, which begins with a month of UTC and expires a jitter
// after its end. If a window of 30 days begins at the same instant, the key is taken for that.
func (r *envoyResolver) findMonthEnd(k *envoyKey) (end int64, ok bool) {
	const day = 24 * 60 * 60
	start := time.Unix(k.start, 0).UTC()
	end = start.AddDate(0, 1, 0).Unix()
	beginsMonth := start.Day() == 1 && k.start%day == 0
	return end, beginsMonth && k.start%(30*day) != 0 && r.ttlFitsPeriod(k, end-k.start)
}

// secondsFromStartToExpiry returns the seconds from the start of the key's window to its expiry. It is negative without a TTL.
func (r *envoyResolver) secondsFromStartToExpiry(k *envoyKey) int64 {
	return r.clock.expiryMs(&entry{expires: k.expires})/1000 - k.start
}

// ttlFitsPeriod reports whether a hit in a window of this period can have set the key's TTL.
func (r *envoyResolver) ttlFitsPeriod(k *envoyKey, period int64) bool {
	lifetime := r.secondsFromStartToExpiry(k)
	return period-maxSkew <= lifetime && lifetime <= 2*period+maxJitter
}

// hasWindowEnded reports whether a key is no longer in use under any unit. A key outlives its window by up to a whole unit.
// fitsRule says that the key begins where a window of its rule does.
func (r *envoyResolver) hasWindowEnded(k *envoyKey, fitsRule bool) bool {
	explained := fitsRule || k.expires.IsZero()
	for _, unit := range rules.EnvoyUnits {
		period := int64(unit.Length / time.Second)
		switch {
		case k.start%period != 0:
		case k.start+period <= r.clock.ms/1000:
			explained = explained || r.ttlFitsPeriod(k, period)
		case k.expires.IsZero() || r.secondsFromStartToExpiry(k) >= period-maxSkew:
			return false
		}
	}
	return explained
}

// maxPrefix is the longest CACHE_KEY_PREFIX that is suggested, in bytes.
const maxPrefix = 64

// suggestPrefix names the prefix with which a key would match. It is not assumed, because the prefix is what separates
// deployments that share a Redis.
func (r *envoyResolver) suggestPrefix(k *envoyKey) string {
	joined, found := k.nameWithoutTimestamp(), false
	for n := range min(len(joined), maxPrefix+1) {
		r.rules.SplitCacheKey(joined[n:], func([]byte, []rules.EnvoyEntry) { found = true })
		if found {
			return fmt.Sprintf("it matches with --envoy-key-prefix %q", joined[:n])
		}
	}
	return ""
}

// maxDomain bounds the search of containsDomain, in bytes.
const maxDomain = 256

// containsDomain reports whether a key has a domain of the rules as a word of its own, followed by an entry.
func (r *envoyResolver) containsDomain(joined string) bool {
	text := []byte(joined[:strings.LastIndexByte(joined, '_')]) // without the last value
	for begin := range text {
		if begin > 0 && (unicode.IsLetter(rune(text[begin-1])) || unicode.IsDigit(rune(text[begin-1]))) {
			continue
		}
		for end := begin + 1; end < min(len(text), begin+maxDomain); end++ {
			if text[end] == '_' && r.rules.Has(text[begin:end]) {
				return true
			}
		}
	}
	return false
}

func joinKeys(all []windowCounter) string {
	keys := make([]string, len(all))
	for i, w := range all {
		keys[i] = fmt.Sprintf("%.*q", exampleBytes, w.key)
	}
	return strings.Join(keys, " and ")
}
