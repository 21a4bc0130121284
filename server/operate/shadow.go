package operate

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/resp"
)

// This file tells keys that are denied from those that shadow mode lets pass. TOP and INSPECT do not.
//
// A key is said to pass only if its policy, or its rule with an inline limit, is in shadow mode. A single check can ask
// for that mode too, as LIMIT … SHADOW and a shadow rule with a named policy do. REFUSALS has the trace of that, but it
// tells only of the past: the next check may be enforced.

// recentMinutes is for how long a real denial keeps a key among the denied ones of Top, whatever passes in shadow mode.
const recentMinutes = 10

// findShadowModeKeys returns those of the keys whose policy or rule is in shadow mode. An error reply, as for a user who
// may not read policies, counts as no.
func findShadowModeKeys(ctx context.Context, s Server, keys []string) (map[string]bool, error) {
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
		// An old leader would reject the whole batch that has RULES GET: see sendRulesCommands.
		probe, err := sendBestEffort(ctx, s, []string{"RULES", "LIST"})
		if err != nil || probe[0].Kind == '-' {
			return nil, err
		}
	}
	replies, err := sendBestEffort(ctx, s, commands...)
	if err != nil {
		return nil, err
	}
	shadow := map[string]bool{}
	for key, i := range commandOf {
		shadow[key] = parseFields(replies[i]).text("shadow") == "yes"
	}
	return shadow, nil
}

// selectTopDenied returns the first rows of TOP DENIED, up to topCount that are denied and as many in shadow mode, so that
// the trial of a tight limit does not hide the real denials. degraded says that a node does not respond.
func selectTopDenied(ctx context.Context, s Server, rates []Rate, nowMs int64, degraded bool) ([]Rate, error) {
	if len(rates) == 0 {
		return rates, nil
	}
	// One search saves a question for each key that was last denied. Every key under a policy contains a colon.
	recent, err := sendBestEffort(ctx, s, []string{"REFUSALS", "FIND", ":"})
	if err != nil {
		return nil, err
	}
	denied := map[string]bool{}
	for _, item := range itemAt(recent[0], 1).Items {
		f := parseFields(item)
		denied[Escape(f.text("key"))] = f.text("reason") != "shadow"
	}
	kept, count := []Rate{}, map[bool]int{}
	for chunk := range slices.Chunk(rates, topCount) {
		if err := restoreKeysAndMarkShadow(ctx, s, chunk); err != nil {
			return nil, err
		}
		var unclear []string
		for _, r := range chunk {
			// A missing node may have the real denials, and each question would wait for it.
			if !degraded && !r.Shadow && !denied[r.Key] && strings.Contains(r.Key, ":") {
				unclear = append(unclear, Unescape(r.Key))
			}
		}
		deniedMs, err := readLastDenials(ctx, s, unclear, recentMinutes+1)
		if err != nil {
			return nil, err
		}
		for _, r := range chunk {
			ms, known := deniedMs[Unescape(r.Key)]
			r.Shadow = r.Shadow || (known && ms < nowMs-(recentMinutes+1)*minuteMs)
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

// readLastDenials returns the minute of each key's last real denial among its latest count minutes on record, or 0 if
// all of those were in shadow mode. It leaves out keys of which nothing is on record.
func readLastDenials(ctx context.Context, s Server, keys []string, count int) (map[string]int64, error) {
	var commands [][]string
	for _, key := range keys {
		commands = append(commands, []string{"REFUSALS", key, "COUNT", strconv.Itoa(count)})
	}
	replies, err := sendBestEffort(ctx, s, commands...)
	deniedMs := map[string]int64{}
	for i, r := range replies {
		for _, item := range itemAt(r, 1).Items {
			f := parseFields(item)
			if f.text("reason") != "shadow" {
				deniedMs[keys[i]] = f.number("minute") * 1000
				break
			}
			deniedMs[keys[i]] = 0
		}
	}
	return deniedMs, err
}

// markShadow corrects the found keys that look denied, but whose policy or rule is in shadow mode.
func (f *Found) markShadow(ctx context.Context, s Server) error {
	var keys []string
	for _, k := range f.Keys {
		if k.Refused {
			keys = append(keys, Unescape(k.Key))
		}
	}
	byPolicy, err := findShadowModeKeys(ctx, s, keys)
	for i := range f.Keys {
		k := &f.Keys[i]
		if k.Refused && byPolicy[Unescape(k.Key)] {
			k.Shadow, k.Refused, k.BlockedUntilMs = true, false, 0
		}
	}
	return err
}

// sendBestEffort is Do for details that an answer can do without. The caller takes an error reply for an empty one.
func sendBestEffort(ctx context.Context, s Server, commands ...[]string) ([]resp.Reply, error) {
	if len(commands) == 0 {
		return nil, nil
	}
	replies, err := s.Do(ctx, commands...)
	if err == nil && len(replies) != len(commands) {
		return nil, errMissingReply
	}
	return replies, err
}
