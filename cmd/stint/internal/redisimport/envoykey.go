package redisimport

import (
	"bytes"
	"fmt"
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
		count, err := strconv.ParseUint(e.words[0], 10, 63)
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

// joined returns the name without the start of the window.
func (k *envoyKey) joined() string { return k.name[:len(k.name)-startDigits-1] }

// window is the counter of a descriptor in stint.
type window struct {
	key           string
	limit, period int64 // the period is in seconds; 0: the descriptor has a policy
}

// withPeriod returns the counter of a limit that Envoy sends for the same descriptor, with another unit than the rule's.
// That limit is unknown, but a counter holds only what was used.
func (w window) withPeriod(period int64) window {
	return window{w.key + "," + limit.PeriodString(period*int64(time.Second)), w.limit, period}
}

// envoyResolver finds the counters of keys at one instant.
type envoyResolver struct {
	rules  *rules.Envoy // nil: every key that is still in use has the outcome noRules
	prefix string
	clock  clock

	noRules outcome
	failure string // why the rules cannot be read
}

// hasPlausibleStart tells the start of a window from other numbers of ten digits, such as IDs.
func (r *envoyResolver) hasPlausibleStart(k *envoyKey) bool {
	const day = 24 * 60 * 60
	age := r.clock.ms/1000 - k.start
	return -day < age && age < 2*365*day+maxJitter
}

// resolve returns the counters that continue from a key. Without any, it gives the key its outcome.
func (r *envoyResolver) resolve(k *envoyKey) []window {
	all, complete := r.findWindows(k)
	now := r.clock.ms / 1000
	aligned, otherUnit := r.selectWindows(k, all)
	ownWindowEnded := slices.ContainsFunc(aligned, func(w window) bool { return k.start+w.period <= now && r.explainsTTL(k, w.period) })
	current := slices.DeleteFunc(slices.Clone(aligned), func(w window) bool { return now < k.start || k.start+w.period <= now })
	hasPolicy := slices.ContainsFunc(all, func(w window) bool { return w.period == 0 })

	switch {
	case len(current) > 0 && !hasPolicy && complete:
		if otherUnit {
			k.outcome, k.detail = envoyOtherUnit, joinKeys(current)
		} else if len(current) > 1 {
			k.outcome, k.detail = envoyAmbiguous, joinKeys(current)
		}
		return current
	case len(current) == 0 && (ownWindowEnded || r.hasEnded(k, len(aligned) > 0)):
		k.outcome = expired
	case r.rules == nil:
		k.outcome, k.detail = r.noRules, r.failure
	case !complete:
		k.outcome, k.detail = envoyUndecidable, "it can be split in too many ways"
	case hasPolicy:
		k.outcome, k.detail = envoyPolicy, joinKeys(all)
	case len(all) > 0:
		k.outcome, k.detail = envoyOtherWindow, "it began at "+time.Unix(k.start, 0).UTC().Format(time.RFC3339)
	default:
		k.outcome, k.detail = envoyNoMatch, r.suggestPrefix(k)
		if r.prefix == "" && k.detail == "" && !r.containsDomain(k.joined()) { // other limiters name their keys alike
			k.outcome = envoyNoDomain
		}
	}
	return nil
}

// selectWindows returns the counters in whose window a key can have counted, given those of its rules. If the TTL rules
// out the units of the rules and fits another, they are the counters of that other unit.
//
// Only a second and a minute can both fit, since the jitter is longer than either. A TTL that fits no unit is ignored:
// the jitter may be configured longer.
func (r *envoyResolver) selectWindows(k *envoyKey, all []window) (selected []window, otherUnit bool) {
	all = slices.DeleteFunc(slices.Clone(all), func(w window) bool { return w.period == 0 })
	fits := func(period int64) bool { return k.start%period == 0 && r.explainsTTL(k, period) }
	if slices.ContainsFunc(all, func(w window) bool { return fits(w.period) }) {
		return slices.DeleteFunc(all, func(w window) bool { return !fits(w.period) }), false
	}
	for _, unit := range rules.EnvoyUnits {
		period := int64(unit.Length / time.Second)
		if !fits(period) {
			continue
		}
		for _, w := range all {
			selected = append(selected, w.withPeriod(period))
		}
	}
	if len(selected) > 0 {
		return selected, true
	}
	return slices.DeleteFunc(all, func(w window) bool { return k.start%w.period != 0 }), false
}

// findWindows returns the counters of all descriptors that have the key, whatever their unit.
func (r *envoyResolver) findWindows(k *envoyKey) (all []window, complete bool) {
	joined, hasPrefix := strings.CutPrefix(k.joined(), r.prefix)
	if r.rules == nil || !hasPrefix {
		return nil, true
	}
	complete = r.rules.SplitCacheKey(joined, func(domain []byte, entries []rules.EnvoyEntry) {
		matches, err := envoy.Matches(r.rules, domain, [][]rules.EnvoyEntry{entries})
		if err != nil || matches[0].Limit.Policy == nil {
			return
		}
		l := matches[0].Limit
		w := window{key: string(l.Policy) + ":" + string(l.Key)}
		if policy.IsInline(l.Policy) { // fixed-window:limit:period
			parts := bytes.Split(l.Policy, []byte(":"))
			period, _ := limit.ParsePeriod(parts[2])
			w = window{string(l.Counter), number(string(parts[1])), period / int64(time.Second)}
		}
		if !slices.Contains(all, w) {
			all = append(all, w)
		}
	})
	return all, complete
}

// lifetime returns the seconds from the start of the key's window to its expiry. It is negative without a TTL.
func (r *envoyResolver) lifetime(k *envoyKey) int64 {
	return r.clock.expiry(&entry{expires: k.expires})/1000 - k.start
}

// explainsTTL reports whether a hit in a window of this period can have set the key's TTL.
func (r *envoyResolver) explainsTTL(k *envoyKey, period int64) bool {
	lifetime := r.lifetime(k)
	return period-maxSkew <= lifetime && lifetime <= 2*period+maxJitter
}

// hasEnded reports whether a key is no longer in use under any unit. A key outlives its window by up to a whole unit.
// fitsRule says that the key begins where a window of its rule does.
func (r *envoyResolver) hasEnded(k *envoyKey, fitsRule bool) bool {
	explained := fitsRule || k.expires.IsZero()
	for _, unit := range rules.EnvoyUnits {
		period := int64(unit.Length / time.Second)
		switch {
		case k.start%period != 0:
		case k.start+period <= r.clock.ms/1000:
			explained = explained || r.explainsTTL(k, period)
		case k.expires.IsZero() || r.lifetime(k) >= period-maxSkew:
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
	joined, found := k.joined(), false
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

func joinKeys(all []window) string {
	keys := make([]string, len(all))
	for i, w := range all {
		keys[i] = fmt.Sprintf("%.*q", exampleBytes, w.key)
	}
	return strings.Join(keys, " and ")
}
