package operate

import (
	"context"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/resp"
)

// This file tells keys that are denied from those that shadow mode lets pass. TOP and INSPECT do not.
//
// A policy, or a rule with an inline limit, says that it is in shadow mode. But a single check can ask for that mode
// too, as LIMIT … SHADOW and a shadow rule with a named policy do. The only trace of that is the reason of the key's last
// denial.

// Denied reports whether the key's requests are denied now. Unlike Allowed, it considers checks in shadow mode.
func (k *Key) Denied() bool { return !k.Allowed && !k.Shadow }

// markShadow sets Shadow, of the key and of its counters.
func (k *look) markShadow() {
	passedInShadow := func(key string) bool {
		last := k.latest[key]
		// An operator who blocks an idle key must not be told of shadow mode, which may have ended long ago.
		outdated := (k.Reason == "blocked" || k.Reason == "banned") && last.minute*1000 <= k.TimeMs-2*minuteMs
		return last.reason == "shadow" && !outdated
	}
	k.Shadow = k.Reason == "shadow" || (!k.Allowed && passedInShadow(k.key))
	for i := range k.Counters {
		c := &k.Counters[i]
		c.Shadow = !c.Allowed && passedInShadow(Unescape(c.Key))
		if !c.Allowed && !c.Shadow {
			k.Shadow = false
		}
	}
}

// inShadowByPolicy returns those of the keys whose policy or rule is in shadow mode. An error reply, as for a user who
// may not read policies, counts as no.
func inShadowByPolicy(ctx context.Context, s Server, keys []string) (map[string]bool, error) {
	var commands [][]string
	commandOf := map[string]int{} // by key
	askedFor := map[string]int{}  // by the name of a policy
	for _, key := range keys {
		name, rest, named := strings.Cut(key, ":")
		i, asked := askedFor[name]
		switch {
		case !named:
		case policy.IsRule(name): // the descriptors of an Envoy domain differ
			commandOf[key] = len(commands)
			commands = append(commands, []string{"RULES", "GET", name, rest})
		case asked:
			commandOf[key] = i
		case policy.CheckName([]byte(name)) == nil:
			commandOf[key], askedFor[name] = len(commands), len(commands)
			commands = append(commands, []string{"POLICY", "GET", name})
		}
	}
	if slices.ContainsFunc(keys, policy.IsRule) {
		// An old leader would reject the whole batch that has RULES GET: see askRules.
		probe, err := askOptional(ctx, s, []string{"RULES", "LIST"})
		if err != nil || probe[0].Kind == '-' {
			return nil, err
		}
	}
	replies, err := askOptional(ctx, s, commands...)
	if err != nil {
		return nil, err
	}
	shadow := map[string]bool{}
	for key, i := range commandOf {
		shadow[key] = fieldsOf(replies[i]).text("shadow") == "yes"
	}
	return shadow, nil
}

// splitDenied returns the first rows of TOP DENIED, up to topCount that are denied and as many in shadow mode, so that
// the trial of a tight limit does not hide the real denials. degraded says that a node does not respond.
func splitDenied(ctx context.Context, s Server, rates []Rate, degraded bool) ([]Rate, error) {
	if len(rates) == 0 {
		return rates, nil
	}
	// Every key under a policy contains a colon.
	recent, err := askOptional(ctx, s, []string{"REFUSALS", "FIND", ":"})
	if err != nil {
		return nil, err
	}
	lastReason := map[string]string{}
	for _, item := range at(recent[0], 1).Items {
		f := fieldsOf(item)
		lastReason[Escape(f.text("key"))] = f.text("reason")
	}
	kept, count := []Rate{}, map[bool]int{}
	for chunk := range slices.Chunk(rates, topCount) {
		if err := completeKeys(ctx, s, chunk); err != nil {
			return nil, err
		}
		if !degraded { // else each question would wait for the missing node
			if err := addLastReasons(ctx, s, chunk, lastReason); err != nil {
				return nil, err
			}
		}
		for _, r := range chunk {
			r.Shadow = r.Shadow || lastReason[r.Key] == "shadow"
			if count[r.Shadow] < topCount {
				kept = append(kept, r)
				count[r.Shadow]++
			}
		}
		if count[false] == topCount {
			break
		}
	}
	return kept, nil
}

// addLastReasons asks for the last denial of each key that is not known to be in shadow mode, and not in lastReason.
func addLastReasons(ctx context.Context, s Server, rates []Rate, lastReason map[string]string) error {
	var commands [][]string
	for _, r := range rates {
		if !r.Shadow && lastReason[r.Key] == "" && strings.Contains(r.Key, ":") {
			commands = append(commands, []string{"REFUSALS", Unescape(r.Key), "COUNT", "1"})
		}
	}
	replies, err := askOptional(ctx, s, commands...)
	for i, r := range replies {
		lastReason[Escape(commands[i][1])] = fieldsOf(at(at(r, 1), 0)).text("reason")
	}
	return err
}

// markShadow corrects the found keys that look denied, but pass in shadow mode. passed has the keys whose last denial
// was in shadow mode.
func (f *Found) markShadow(ctx context.Context, s Server, passed map[string]bool) error {
	var keys []string
	for _, k := range f.Keys {
		if k.Refused {
			keys = append(keys, Unescape(k.Key))
		}
	}
	byPolicy, err := inShadowByPolicy(ctx, s, keys)
	for i := range f.Keys {
		k := &f.Keys[i]
		key := Unescape(k.Key)
		exhausted := k.Limit > 0 && k.Remaining == 0 && k.BlockedUntilMs == 0
		if k.Refused && (byPolicy[key] || (exhausted && passed[key])) {
			k.Shadow, k.Refused, k.BlockedUntilMs = true, false, 0
		}
	}
	return err
}

// askOptional is Do for details that an answer can do without. The caller takes an error reply for an empty one.
func askOptional(ctx context.Context, s Server, commands ...[]string) ([]resp.Reply, error) {
	if len(commands) == 0 {
		return nil, nil
	}
	replies, err := s.Do(ctx, commands...)
	if err == nil && len(replies) != len(commands) {
		return nil, errMissingReply
	}
	return replies, err
}
