package operate

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/resp"
)

// TopKeys are the keys to look at first.
type TopKeys struct {
	TimeMs     int64       `json:"time_ms"`
	Denied     []Rate      `json:"denied"`            // refused most, or would be: see Rate.Shadow
	Cut        bool        `json:"cut,omitempty"`     // keys that are refused less often were not looked at
	Busy       []Rate      `json:"busy"`              // asked for most
	Exceptions []Exception `json:"exceptions"`        // made by operators; nil: not known
	Missing    []string    `json:"missing,omitempty"` // nodes of a cluster that have not said what they know of
}

// Rate is how often a key is refused or asked for, within an error.
type Rate struct {
	Key            string `json:"key"`
	PerMinute      int64  `json:"per_minute"`
	ErrorPerMinute int64  `json:"error_per_minute"`
	BlockedUntilMs int64  `json:"blocked_until_ms,omitempty"`
	Shadow         bool   `json:"shadow,omitempty"` // its policy is in shadow mode, or all its recent checks above the limit were
}

// topCount is how many keys each list of Top has, and exceptionCount how many exceptions. The denied keys and those in
// shadow mode are topCount each, from among the first deniedCount.
const (
	topCount       = 20
	deniedCount    = 100
	exceptionCount = 100
)

// Top shows the keys that are refused and asked for most, and the exceptions that operators have made. If
// some shards are down, it shows what the others know.
func Top(ctx context.Context, s Server) (*TopKeys, error) {
	top, err := topOf(ctx, s)
	if left := survivorsAfter(ctx, s, err); left != nil {
		if top, err = topOf(ctx, left); err == nil {
			top.Missing, top.Exceptions = append(top.Missing, left.missing...), nil
		}
	}
	return top, err
}

func topOf(ctx context.Context, s Server) (*TopKeys, error) {
	replies, err := run(ctx, s, []string{"TIME"}, []string{"TOP", "DENIED", strconv.Itoa(deniedCount)}, []string{"TOP", "BUSY", strconv.Itoa(topCount)})
	if err != nil {
		return nil, err
	}
	overrides, err := scanOverrides(ctx, s, "", exceptionCount)
	if err != nil {
		return nil, err
	}
	now := moment(replies[0])
	top := &TopKeys{TimeMs: now}
	top.Denied, top.Missing = ratesOf(replies[1])
	top.Cut = len(top.Denied) == deniedCount
	top.Denied, err = splitDenied(ctx, s, top.Denied, now, top.Missing != nil)
	if err != nil {
		return nil, err
	}
	top.Busy, top.Missing = ratesOf(replies[2])
	if err := completeKeys(ctx, s, top.Busy); err != nil {
		return nil, err
	}
	for _, rates := range [][]Rate{top.Denied, top.Busy} {
		if err := markBlockedRates(ctx, s, rates, now); err != nil {
			return nil, err
		}
	}
	top.Exceptions = exceptionsOf(overrides, now)
	return top, nil
}

// ratesOf reads a reply of TOP. missing are the nodes that have not answered.
func ratesOf(r resp.Reply) (rates []Rate, missing []string) {
	rates = []Rate{}
	for _, row := range r.Items {
		name := Escape(at(row, 0).Text)
		if integer(at(row, 1)) == 0 {
			missing = append(missing, name)
		} else {
			rates = append(rates, Rate{Key: name, PerMinute: perMinute(at(row, 1)), ErrorPerMinute: perMinute(at(row, 2))})
		}
	}
	return rates, missing
}

// completeKeys restores the keys that TOP has cut off, and marks those whose policy or rule is in shadow mode.
func completeKeys(ctx context.Context, s Server, rates []Rate) error {
	keys := make([]string, len(rates))
	for i := range rates {
		keys[i] = Unescape(rates[i].Key)
		if len(keys[i]) < topName {
			continue
		}
		if whole, err := refusedWith(ctx, s, keys[i]); err == nil && len(whole) > 0 { // else nobody could look at it
			keys[i], rates[i].Key = whole[0], Escape(whole[0])
		}
	}
	shadow, err := inShadowByPolicy(ctx, s, keys)
	for i, key := range keys {
		rates[i].Shadow = shadow[key]
	}
	return err
}

// markBlockedRates notes until when keys are banned or blocked. In shadow mode neither denies a key.
func markBlockedRates(ctx context.Context, s Server, rates []Rate, nowMs int64) error {
	keys := make([]string, len(rates))
	for i, r := range rates {
		keys[i] = Unescape(r.Key)
	}
	states, err := inspect(ctx, s, keys)
	for i, f := range states {
		if ms := blockedMs(f); ms > 0 && !rates[i].Shadow {
			rates[i].BlockedUntilMs = nowMs + ms
		}
	}
	return err
}

// Exceptions are those that operators have made for keys that contain part. nowMs is the server's clock.
func Exceptions(ctx context.Context, s Server, part string) (all []Exception, nowMs int64, err error) {
	replies, err := run(ctx, s, []string{"TIME"})
	if err != nil {
		return nil, 0, err
	}
	overrides, err := scanOverrides(ctx, s, Unescape(part), math.MaxInt32)
	if err != nil {
		return nil, 0, err
	}
	return exceptionsOf(overrides, moment(replies[0])), moment(replies[0]), nil
}

// scanOverrides returns at most so many overrides of keys that contain part, sorted. It reads them in steps, so that
// no reply is too large and no decision waits for long.
func scanOverrides(ctx context.Context, s Server, part string, most int) (all resp.Reply, err error) {
	for cursor := "0"; ; {
		r, err := ask(ctx, s, []string{"OVERRIDE", "SCAN", cursor, "MATCH", containing(part), "COUNT", "2000"})
		if denied := Error(""); (err == nil && r[0].Kind == '-') || (errors.As(err, &denied) && strings.HasPrefix(string(denied), "NOPERM")) {
			// An older release lacks the command, and a user from then may lack the permission.
			if r, err = run(ctx, s, []string{"OVERRIDE", "FIND", containing(part), "COUNT", strconv.Itoa(most)}); err == nil {
				return r[0], nil
			}
		}
		if err != nil {
			return all, err
		}
		all.Items = append(all.Items, at(r[0], 1).Items...)
		cursor = at(r[0], 0).Text
		if cursor == "0" || len(all.Items) >= most {
			break
		}
	}
	key := func(row resp.Reply) string { return at(row, 1).Text }
	slices.SortFunc(all.Items, func(a, b resp.Reply) int { return strings.Compare(key(a), key(b)) })
	all.Items = slices.CompactFunc(all.Items, func(a, b resp.Reply) bool { return key(a) == key(b) })
	all.Items = all.Items[:min(len(all.Items), most)]
	return all, nil
}

func exceptionsOf(r resp.Reply, nowMs int64) []Exception {
	all := []Exception{}
	for _, item := range r.Items {
		f := fieldsOf(item)
		x := Exception{
			Key: Escape(f.text("key")), Text: exceptionText(spec{algorithm: f.text("algorithm")}, f), Note: Escape(f.text("note")),
		}
		if ms := f.number("override_ms"); ms > 0 {
			x.UntilMs = nowMs + ms
		}
		if len(f["layers"].Items) > 0 {
			x.Layers = new(describeLayers(spec{algorithm: f.text("algorithm")}, f, nowMs))
		}
		all = append(all, x)
	}
	return all
}

// perMinute converts an estimate of TOP to a rate. Estimates decay with a half-life of one minute, so a steady rate is
// the estimate times the natural logarithm of 2.
func perMinute(estimate resp.Reply) int64 {
	return int64(math.Round(float64(integer(estimate)) * math.Ln2))
}

// inspect shows several keys. The fields of a key that holds nothing are empty, and those of a value of Redis are nil.
func inspect(ctx context.Context, s Server, keys []string) ([]fields, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	commands := make([][]string, len(keys))
	for i, key := range keys {
		commands[i] = []string{"INSPECT", key}
	}
	replies, err := probe(ctx, s, commands...)
	if err != nil {
		return nil, err
	}
	states := make([]fields, len(keys))
	for i, r := range replies {
		if r.Kind != '-' {
			states[i] = fieldsOf(r)
		}
	}
	return states, nil
}

// blockedMs is how long a key is still banned or blocked, 0 if it is not or without end.
func blockedMs(f fields) int64 {
	if f.text("override") == "BLOCK" {
		return max(0, endOfBlocks(f, 0))
	}
	return f.number("banned_ms")
}

// Found are keys with a part in common.
type Found struct {
	Keys     []FoundKey `json:"keys"`
	Searched int64      `json:"searched"` // keys looked at, about
	Total    int64      `json:"total"`
	SinceMs  int64      `json:"since_ms,omitempty"` // refused keys are known since then. Only the first call says so
	Next     string     `json:"next,omitempty"`     // where to search on; empty: that was all
	Missing  []string   `json:"missing,omitempty"`  // shards that are down, and were left out. Then Searched and Total are 0
}

// FoundKey is one of them.
type FoundKey struct {
	Key            string `json:"key"`
	Limit          int64  `json:"limit,omitempty"`
	Remaining      int64  `json:"remaining"`
	Refused        bool   `json:"refused,omitempty"`   // now
	DeniedMs       int64  `json:"denied_ms,omitempty"` // the minute of its last denial. Only the first call says so
	Shadow         bool   `json:"shadow,omitempty"`    // it would be refused, but passes in shadow mode
	Value          bool   `json:"value,omitempty"`     // it holds no limit but a value of Redis
	Unused         bool   `json:"unused,omitempty"`    // nothing is known of it: it is listed so that it can be given an override
	BlockedUntilMs int64  `json:"blocked_until_ms,omitempty"`
}

// Some returns any key, as an example. It is empty if none was found at once.
func Some(ctx context.Context, s Server) (string, error) {
	r, err := run(ctx, s, []string{"SCAN", "0", "COUNT", "100"})
	if err != nil || len(at(r[0], 1).Items) == 0 {
		return "", err
	}
	return Escape(at(r[0], 1).Items[0].Text), nil
}

// Bounds of one call of Search.
const (
	searchFor  = 200 * time.Millisecond
	foundCount = 100 // it ends sooner with so many
	scanCount  = 1000
	scanMost   = 50_000
	partMost   = 512 // bytes: a pattern has four for each letter
)

// ErrPart says that nothing can be searched for.
var ErrPart = errors.New("give a part of a key, up to 512 bytes")

// Search finds keys that contain part, in upper or lower case. It looks first where a key is found at once: the key
// itself, the same under each policy, and the keys in TOP. Then it walks over all keys for a fifth of a second. from
// is where the last call ended, empty to begin. If some shards are down, it searches the others.
//
// Keys that were denied come first, then those that shadow mode would have denied, each with the latest first.
func Search(ctx context.Context, s Server, part, from string) (*Found, error) {
	found, err := search(ctx, s, part, from)
	if left := survivorsAfter(ctx, s, err); left != nil {
		if found, err = search(ctx, left, part, from); err == nil {
			found.Missing = left.missing
			found.Keys = slices.DeleteFunc(found.Keys, func(k FoundKey) bool { return left.lacks(Unescape(k.Key)) }) // known from TOP alone
		}
	}
	return found, err
}

func search(ctx context.Context, s Server, part, from string) (*Found, error) {
	part = Unescape(part)
	if part == "" || len(part) > partMost {
		return nil, ErrPart
	}
	replies, err := run(ctx, s, []string{"TIME"}, []string{"DBSIZE"})
	if err != nil {
		return nil, err
	}
	now, found := moment(replies[0]), &Found{Keys: []FoundKey{}, Total: integer(replies[1])}
	cursor, searched, _ := strings.Cut(from, "-")
	found.Searched, _ = strconv.ParseInt(searched, 10, 64)
	var names []string
	deniedMs := map[string]int64{}
	shadowRank := map[string]int{} // above 0, and highest for the first key of REFUSALS FIND
	if from == "" {
		if names, err = likely(ctx, s, part); err != nil {
			return nil, err
		}
		r, err := run(ctx, s, []string{"REFUSALS", "FIND", part}) // some of these hold nothing any more
		if err != nil {
			return nil, err
		}
		found.SinceMs = integer(at(r[0], 0)) * 1000
		var shadowed []string
		rows := at(r[0], 1).Items
		for i, item := range rows {
			f := fieldsOf(item)
			names = append(names, f.text("key"))
			if f.text("reason") != "shadow" {
				deniedMs[f.text("key")] = f.number("minute") * 1000
				continue
			}
			shadowRank[f.text("key")] = len(rows) - i
			if len(at(r[0], 2).Items) == 0 { // else each question would wait for a missing node
				shadowed = append(shadowed, f.text("key"))
			}
		}
		earlier, err := readLastDenials(ctx, s, shadowed, lookCount)
		if err != nil {
			return nil, err
		}
		maps.Copy(deniedMs, earlier)
		cursor = "0"
	}
	begun, count := time.Now(), int64(scanCount)
	for {
		r, err := run(ctx, s, []string{"SCAN", cursor, "MATCH", containing(part), "COUNT", strconv.FormatInt(count, 10)})
		if err != nil {
			return nil, err
		}
		for _, item := range at(r[0], 1).Items {
			names = append(names, item.Text)
		}
		found.Searched += count
		if len(at(r[0], 1).Items) == 0 {
			count = min(2*count, scanMost)
		}
		cursor = at(r[0], 0).Text
		if cursor == "0" {
			found.Searched = found.Total
			break
		}
		if len(names) >= foundCount || time.Since(begun) > searchFor {
			found.Searched = min(found.Searched, found.Total)
			found.Next = cursor + "-" + strconv.FormatInt(found.Searched, 10)
			break
		}
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(deniedMs[b], deniedMs[a]), cmp.Compare(shadowRank[b], shadowRank[a]), strings.Compare(a, b))
	})
	names = slices.Compact(names)
	states, err := inspect(ctx, s, names)
	if err != nil {
		return nil, err
	}
	for i, f := range states {
		k := FoundKey{Key: Escape(names[i]), DeniedMs: deniedMs[names[i]], Value: f == nil, Limit: f.number("limit"), Remaining: max(0, f.number("remaining"))}
		applies := f.text("applies")
		if applies != "" && !specOf(kinds[f.text("kind")], f).bucket() { // the counter may not have met its raises and grants yet
			k.Limit = spec{}.withNumbers(applies).limit()
			k.Remaining = max(0, k.Limit-chargedUnder(f, k.Limit))
		}
		if ms := blockedMs(f); ms > 0 {
			k.BlockedUntilMs, k.Remaining = now+ms, 0
		}
		exception := f.text("override")
		k.Refused = exception == "BLOCK" || (k.Remaining == 0 && (k.Limit > 0 || f.number("used") > 0) && exception != "OPEN")
		found.Keys = append(found.Keys, k)
	}
	if err = found.markBlocked(ctx, s); err == nil && from == "" {
		err = found.addTargets(ctx, s, part)
	}
	// What is malformed as an address can still be a part of keys.
	if err != nil && (!errors.Is(err, ErrAddress) || (len(found.Keys) == 0 && found.Next == "")) {
		return nil, err
	}
	if err := found.markShadow(ctx, s); err != nil {
		return nil, err
	}
	return found, nil
}

// topName is how many bytes TOP tells of a key at most. One that long may be cut off.
const topName = 256

// likely are keys that contain part and can be found without a walk.
func likely(ctx context.Context, s Server, part string) (names []string, err error) {
	replies, err := run(ctx, s, []string{"POLICY", "LIST"}, []string{"TOP", "DENIED", "1000"}, []string{"TOP", "BUSY", "1000"})
	if err != nil {
		return nil, err
	}
	overrides, err := scanOverrides(ctx, s, part, foundCount)
	if err != nil {
		return nil, err
	}
	if names, err = held(ctx, s, append(underEach(replies[0], part), part)); err != nil {
		return nil, err
	}
	for _, list := range replies[1:3] {
		for _, row := range list.Items {
			if key := at(row, 0).Text; contains(key, part) && len(key) < topName && integer(at(row, 1)) > 0 {
				names = append(names, key)
			}
		}
	}
	for _, item := range overrides.Items {
		names = append(names, fieldsOf(item).text("key"))
	}
	return names, nil
}

// busy says whether any of the keys is among those that are asked for most.
func busy(ctx context.Context, s Server, keys ...string) (bool, error) {
	replies, err := run(ctx, s, []string{"TOP", "BUSY", "1000"})
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(replies[0].Items, func(row resp.Reply) bool {
		return integer(at(row, 1)) > 0 && slices.ContainsFunc(keys, func(key string) bool { return at(row, 0).Text == key[:min(len(key), topName)] })
	}), nil
}

// underEach is a key under each policy. policies is the reply of POLICY LIST.
func underEach(policies resp.Reply, rest string) (names []string) {
	for _, p := range policies.Items {
		names = append(names, fieldsOf(p).text("name")+":"+rest)
	}
	return names
}

// held are those of the keys that hold the state of a limit or have an exception.
func held(ctx context.Context, s Server, keys []string) (there []string, err error) {
	states, err := inspect(ctx, s, keys)
	for i, f := range states {
		if len(f) > 0 {
			there = append(there, keys[i])
		}
	}
	return there, err
}

// refusedWith are the keys that contain part and whose refusals the server remembers.
func refusedWith(ctx context.Context, s Server, part string) (names []string, err error) {
	replies, err := run(ctx, s, []string{"REFUSALS", "FIND", part})
	if err != nil {
		return nil, err
	}
	for _, item := range at(replies[0], 1).Items {
		names = append(names, fieldsOf(item).text("key"))
	}
	return names, nil
}
