package operate

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/caller"
	"github.com/stint-dev/stint/server/internal/rulekey"
)

// Counter is one of the stored keys at which a caller is counted.
type Counter struct {
	Key       string `json:"key"`
	Allowed   bool   `json:"allowed"`
	Limit     int64  `json:"limit"`
	Remaining int64  `json:"remaining"`
	Shard     int    `json:"shard,omitempty"`
}

const (
	counterCount = 20 // how many counters a Key shows
	scanStep     = 10_000
	lookSteps    = 5 // of a scan that only looks, which the admin UI repeats every second
)

// scattered reports whether the target can have counters that only a scan finds.
func (t *target) scattered() bool {
	if t.network.IsValid() && !t.network.IsSingleIP() {
		return !t.whole && !t.legacy
	}
	return !t.whole && slices.ContainsFunc(t.forms, func(f form) bool {
		return f.composite() && (!t.network.IsValid() || slices.ContainsFunc(f.parts, part.isAddress))
	})
}

// needle is a text that all counters of the target contain.
func (t *target) needle() string {
	switch a := t.network.Addr(); {
	case !t.network.IsValid() && t.forms.respell(t.caller):
	case !t.network.IsValid() && len(t.caller) <= 64 && !strings.ContainsAny(t.caller, ",=%"): // else hashed or escaped
		return t.caller
	case t.network.IsSingleIP() && !t.forms.prefixed():
		return strings.TrimSuffix(rulekey.Address(a), "::/64")
	}
	return t.name + ":"
}

// counts reports whether a stored key counts the target's requests.
func (t *target) counts(key string) bool {
	rest, ok := strings.CutPrefix(key, t.name+":")
	if !ok {
		return false
	}
	f, parts := t.forms.match(rest)
	if t.network.IsValid() {
		var prefix caller.Prefix
		if i := slices.IndexFunc(f.parts, part.isAddress); i >= 0 {
			prefix = rulekey.ParsePrefix(f.parts[i].Value)
		}
		a := t.forms.address(rest)
		counted, whole := rulekey.Network(prefix, t.network)
		return within(a, t.network) || (whole && a == network(counted))
	}
	for i, p := range parts {
		value := rulekey.Value(string(p.Key), t.caller)
		for _, value := range append(rulekey.Spellings(caller.Prefix{}, string(p.Key), value), value) {
			_, stored, _ := strings.Cut(string(rulekey.AppendPart(nil, "", value, true)), "=")
			if f.parts[i].open() && (string(p.Value) == value || string(p.Value) == stored) {
				return true
			}
		}
	}
	return false
}

// scan finds scattered counters in at most so many steps.
func (t *target) scan(ctx context.Context, s Server, steps int) (keys []string, complete bool, err error) {
	complete = !t.scattered()
	for cursor := "0"; !complete && steps > 0; steps-- {
		r, err := run(ctx, s, []string{"SCAN", cursor, "MATCH", containing(t.needle()), "COUNT", strconv.Itoa(scanStep)})
		if err != nil {
			return nil, false, err
		}
		keys = append(keys, t.among(texts(at(r[0], 1)))...)
		cursor = at(r[0], 0).Text
		complete = cursor == "0"
	}
	return keys, complete, nil
}

func (t *target) among(keys []string) []string {
	return slices.DeleteFunc(keys, func(key string) bool { return !t.counts(key) })
}

// eachStored calls f with each of the target's counters that has state, and with the one that is described.
func (t *target) eachStored(ctx context.Context, s Server, described string, f func(key string, inspected fields)) error {
	keys, _, err := t.scan(ctx, s, math.MaxInt)
	if err != nil {
		return err
	}
	for keys := range slices.Chunk(distinct(append(append(keys, t.listed()...), described)), scanCount) {
		states, err := inspect(ctx, s, keys)
		if err != nil {
			return err
		}
		for i, state := range states {
			if state.text("limit") != "" {
				f(keys[i], state)
			}
		}
	}
	return nil
}

// candidates returns the counters that a look considers.
func (k *look) candidates(ctx context.Context, s Server, events bool) ([]string, error) {
	if k.wide() || !k.scattered() {
		return k.listed(), nil
	}
	found, complete, err := k.scan(ctx, s, lookSteps)
	k.partial = !complete
	if err == nil && events {
		var refused []string
		refused, err = refusedWith(ctx, s, k.needle())
		found = append(k.among(refused), found...)
	}
	found = found[:min(len(found), scanCount)]
	slices.Sort(found)
	return distinct(append(found, k.listed()...)), err
}

// choose finds the target's counters, and makes the one that is closest to refusing the key to be described.
func (k *look) choose(ctx context.Context, s Server, events bool) error {
	keys, err := k.candidates(ctx, s, events)
	k.key, k.counters = k.id, []string{k.id}
	if err != nil || slices.Equal(keys, k.counters) {
		return err
	}
	states, err := inspect(ctx, s, keys)
	if err != nil {
		return err
	}
	verdicts, _, err := k.peekAll(ctx, s, keys, states)
	if err != nil {
		return err
	}
	idle := map[string]int{}
	for i, key := range keys {
		d, state := verdicts[i].Reply, states[i]
		if key == k.id && state == nil { // a value of Redis
			k.Counters = nil
			return nil
		}
		c := Counter{Key: Escape(key), Allowed: integer(at(d, 0)) > 0, Limit: integer(at(d, 1)), Remaining: max(0, integer(at(d, 2)))}
		if applies := state.text("applies"); applies != "" && verdicts[i].reason() == "exempt" { // that reply lacks the overrides
			c.Limit = scaled(spec{}.withNumbers(applies).limit(), k.policyScale)
			c.Remaining = c.Limit
		}
		k.borrowed = k.borrowed || state.number("loans") > 0
		if state.text("limit") == "" && state.number("granted") == 0 {
			idle[c.Key] = 1
		}
		// A key that only might be counted is left out until it has something to show.
		maybe := (key == k.id) != k.legacy
		if d.Kind != '-' && (!maybe || idle[c.Key] == 0 || (hasOwnOverride(state) && (k.legacy || !k.network.IsValid()))) {
			k.Counters = append(k.Counters, c)
		}
	}
	refusedFirst := map[bool]int{true: 1}
	slices.SortStableFunc(k.Counters, func(a, b Counter) int {
		return cmp.Or(refusedFirst[a.Allowed]-refusedFirst[b.Allowed], idle[a.Key]-idle[b.Key], cmp.Compare(a.Remaining, b.Remaining))
	})
	k.Counters = k.Counters[:min(len(k.Counters), counterCount)]
	for _, c := range slices.Backward(k.Counters) {
		k.key = Unescape(c.Key)
		k.counters = append(k.counters, k.key)
	}
	k.counters = distinct(k.counters)
	if len(k.counters) == 1 {
		k.Counters = nil
	}
	return nil
}
