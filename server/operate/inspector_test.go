package operate

import (
	"errors"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// TestWhy brings keys into every state that somebody may be woken for, and reads the sentences.
func TestWhy(t *testing.T) {
	for _, x := range []struct {
		commands string // one a line
		key      string
		reason   string
		in       int64 // ms until it passes
		why      string
	}{
		{"POLICY SET p 20 100/m\nLIMIT p k 6", "p:k", "ok", 0, "14 of 20 are left."},
		{"POLICY SET p 20 100/m", "p:k", "ok", 0, "Nothing is used: all 20 are left."},
		{"POLICY SET p 20 100/m\nLIMIT p k 20", "p:k", "quota", 600, "All 20 are used. One more passes every 600 ms."},
		{"POLICY SET p 200000 200000/m\nLIMIT p k 200000", "p:k", "quota", 1, "All 200,000 are used. 200,000 come back a minute."},
		{"POLICY SET p 20 100/m\nLIMIT p k 20 FORCE\nLIMIT p k 10 FORCE", "p:k", "quota", 6600,
			"It has used 10 more than its limit of 20."},
		{"POLICY SET p leaky-bucket 10 1\nLIMIT p k 10", "p:k", "quota", 1000, "Its queue of 10 is full. One more passes every second."},
		{"POLICY SET p fixed-window 1000 1d\nLIMIT p k 1000", "p:k", "quota", 41_400_000, "All 1,000 for a day are used. Then the count resets."},
		{"POLICY SET p calendar-window 1000 month TZ Europe/Berlin\nLIMIT p k 1000", "p:k", "quota", 2_629_800_000, "All 1,000 for this month are used. The next month begins anew."},
		{"POLICY SET p sliding-window 100 1h\nLIMIT p k 100", "p:k", "quota", 1_836_000, "All 100 for an hour are used. They come back gradually."},
		{"POLICY SET p sliding-log 5 15m\nLIMIT p k 5", "p:k", "quota", 900_000, "All 5 are used. Each comes back 15 minutes after it was taken."},
		{"POLICY SET p concurrency 2 30s\nLIMIT p k 2 ID job", "p:k", "quota", 30_000,
			"All 2 leases are taken. One becomes free when a job ends or its lease expires."},
		{"POLICY SET p 20 100/m\nLIMIT p k 30", "p:k", "ok", 0, "Nothing is used: all 20 are left. Its last denied request cost 30, which is more than the whole limit: it can never pass."},
		{"POLICY SET p concurrency 1 30s\nLIMIT p k 1 ID job", "p:k", "quota", 30_000, "The only lease is taken. One becomes free when a job ends or its lease expires."},
		{"POLICY SET p 1 1/m\nLIMIT p k", "p:k", "quota", 60_000, "The only unit is used. One more passes every minute."},
		{"POLICY SET p 20 100/m SCALE 50\nLIMIT p k 10", "p:k", "reduced", 1200,
			"All 10 are used. One more passes every 1 s. Policy p is currently scaled down to 50 % of its limit."},
		{"POLICY SET p 1 1/m BAN 2 1m 10m\nLIMIT p k\nLIMIT p k\nLIMIT p k", "p:k", "banned", 600_000,
			"Denied twice within a minute, so policy p banned it for 10 minutes."},
		{"POLICY SET p 1 1/m BAN 2 1m 10m" + strings.Repeat("\nLIMIT p k", 9), "p:k", "banned", 600_000,
			"Denied twice within a minute, so policy p banned it for 10 minutes. It has sent at least 6 more requests since: the caller ignores the wait it is told."},
		{"POLICY SET p 20 100/m\nLIMIT p k 6\nLIMIT p k 15\nLIMIT p k 15", "p:k", "ok", 0, "14 of 20 are left. Its last denied request cost 15, and would now be told to wait 600 ms. It was denied twice in the last two minutes."},
		{"POLICY SET p 1 1/m SHADOW\nLIMIT p k", "p:k", "shadow", 0, "Policy p is in shadow mode: it would deny this key now, but allows every request."},
		{"POLICY SET p 1 1/m\nLIMIT p k SHADOW\nLIMIT p k SHADOW", "p:k", "quota", 60_000,
			"The only unit is used. One more passes every minute. Its last request above the limit passed in shadow mode. Requests that are not in shadow mode are denied."},
		{"POLICY SET p 1 1/m\nOVERRIDE SET p k BLOCK FOR 1h NOTE spam", "p:k", "blocked", 3_600_000, "An operator has blocked this key. Note: spam."},
		{"POLICY SET p 1 1/m\nOVERRIDE SET p k BLOCK", "p:k", "blocked", 0, "An operator has blocked this key."},
		{"POLICY SET p 1 1/m\nOVERRIDE SET p k OPEN", "p:k", "exempt", 0, "An operator lets every request of this key pass."},
		{"POLICY SET p 1 1/m\nOVERRIDE SET p k 9 9/m\nLIMIT p k", "p:k", "ok", 0, "8 of 9 are left. An operator has given it a limit of its own."},
		{"THROTTLE k 5 1/m 5", "k", "quota", 60_000, "All 5 are used. One more passes every minute."},
		{"CL.THROTTLE k 4 1 60 5", "k", "quota", 60_000, "All 5 are used. One more passes every minute."},
		{"LIMIT token-bucket:5:1/m k 5", "token-bucket:5:1/m:k", "quota", 60_000, "All 5 are used. One more passes every minute."},
		{"SET k 17 EX 50", "k", "", 50_000,
			"This is a plain Redis counter with the value 17. stint does not know which limit the application applies to it. It expires in 50 s."},
		{"ZADD k 1 a 2 b", "k", "", 0,
			"This is a plain Redis sorted set of size 2, often with one entry per request. stint does not know which limit the application applies to it. It does not expire."},
		{"RPUSH k a", "k", "", 0,
			"This is a plain Redis list with 1 element. stint does not know which limit the application applies to it. It does not expire."},
		{"POLICY SET p 1 1/m", "p:k", "ok", 0, "Nothing is used: the only unit is left."},
		{"POLICY SET p 1 1/m\nLIMIT p k\nDEL p:k", "p:k", "ok", 0, "The only unit is left: its earlier requests no longer count."},
		{"POLICY SET p 1 1/m BAN 2 1m 10m" + strings.Repeat("\nLIMIT p k", 4), "p:k", "banned", 600_000,
			"Denied twice within a minute, so policy p banned it for 10 minutes. It has sent at least 1 more request since: the caller ignores the wait it is told."},
		{"PING", "k", "", 0, ""},
	} {
		n := newNode(t)
		for line := range strings.SplitSeq(x.commands, "\n") {
			n.do(line)
		}
		k := n.look(x.key)
		in := int64(0)
		if k.UntilMs > 0 {
			in = k.UntilMs - k.TimeMs
		}
		if k.Reason != x.reason || in != x.in || k.Why != x.why {
			t.Errorf("%s: %s in %d ms: %s\nwant %s in %d ms: %s", x.commands, k.Reason, in, k.Why, x.reason, x.in, x.why)
		}
	}
}

// TestActions has a banned customer pass again by each of the ways, and a blocked one only by unblocking.
func TestActions(t *testing.T) {
	for _, id := range []string{"unblock", "raise", "exempt"} {
		for _, state := range []string{"LIMIT p k", "OVERRIDE SET p k BLOCK"} {
			n := newNode(t)
			n.do("POLICY SET p 1 1/m BAN 1 1m 10m")
			for range 3 {
				n.do(state)
			}
			if n.look("p:k").Allowed {
				t.Fatalf("%s: it passes", state)
			}
			if id == "unblock" {
				n.at(60_000) // the bucket has refilled
			}
			if err := n.look("p:k").Act(t.Context(), n, id); err != nil {
				t.Fatal(err)
			}
			k := n.look("p:k")
			if strings.Contains(state, "BLOCK") && id != "unblock" {
				if k.Reason != "blocked" {
					t.Errorf("%s has lifted the block: %+v", id, k)
				}
				n.ok(k.Act(t.Context(), n, "unblock"))
				k = n.look("p:k")
			}
			if k.Reason == "banned" && id == "raise" { // a raise leaves the ban
				n.ok(k.Act(t.Context(), n, "unblock"))
				k = n.look("p:k")
			}
			if !k.Allowed || (id == "raise") != (k.Limit == 10) {
				t.Errorf("%s after %s: %+v", id, state, k)
			}
			if id == "unblock" {
				continue
			}
			if err := n.look("p:k").Act(t.Context(), n, "end"); err != nil {
				t.Fatal(err)
			}
			if k := n.look("p:k"); k.Exception != nil || k.Limit != 1 {
				t.Errorf("the override is not over: %+v", k)
			}
		}
	}
	n := newNode(t)
	n.do("POLICY SET p 2 3/m")
	for range 2 { // the second time does not compound
		const want = "stint override p:k x10 --for 12h"
		k := n.look("p:k")
		if i := slices.IndexFunc(k.Actions, func(a Action) bool { return a.ID == "raise" }); k.Actions[i].Command != want {
			t.Errorf("%s, want %s", k.Actions[i].Command, want)
		}
		if err := k.Act(t.Context(), n, "raise"); err != nil {
			t.Fatal(err)
		}
	}
	if k := n.look("p:k"); k.Limit != 20 || k.Rate != 30 {
		t.Errorf("raised twice: %+v", k)
	}
	n.do("POLICY SET zoned calendar-window 9 month TZ Europe/Berlin")
	if err := n.look("zoned:k").Act(t.Context(), n, "raise"); err != nil {
		t.Error(err)
	}
	if k := n.look("zoned:k"); k.LimitText() != "90 a month, which begins at midnight in Europe/Berlin" || k.Period != "month" {
		t.Errorf("%s, %+v", k.LimitText(), k)
	}
	n.do("POLICY SET p 1 1/m")
	if err := n.look("p:k").Act(t.Context(), n, "block"); err != nil || n.look("p:k").Reason != "blocked" {
		t.Errorf("block: %v, %+v", err, n.look("p:k"))
	}
	if err := n.look("p:k").Act(t.Context(), n, "nothing"); !errors.Is(err, ErrAction) {
		t.Errorf("an action that is not there: %v", err)
	}
}

// TestAMistakeInALimitLeavesABan fails when what a key has used is forgotten although its new limit is refused.
func TestAMistakeInALimitLeavesABan(t *testing.T) {
	n := newNode(t)
	n.do("POLICY SET p 1 1/m BAN 1 1m 10m")
	for range 3 {
		n.do("LIMIT p k")
	}
	for _, r := range []Rule{{Words: []string{"banana"}}, {Words: []string{""}}, {Words: []string{"x10"}, For: "12 moons"}} {
		if err := except(t.Context(), n, "p:k", r); err == nil || n.look("p:k").Reason != "banned" {
			t.Errorf("%v: %v, and then the key is %s", r, err, n.look("p:k").Reason)
		}
	}
}

func TestSearchAndTop(t *testing.T) {
	n := newNode(t)
	n.do("POLICY SET api 20 100/m BAN 1 1m 10m")
	n.do("POLICY SET exports concurrency 2 30s")
	n.do("LIMIT api Acme-Corp 20")
	n.do("LIMIT api Acme-Corp")
	n.do("LIMIT exports acme-corp ID job")
	n.do("LIMIT api other")
	n.do("LIMIT api", "*[\x1b")
	n.do("OVERRIDE SET api partner 200 1000/m FOR 1h NOTE launch")
	for part, want := range map[string]string{
		"acme": "api:Acme-Corp exports:acme-corp", "acme-corp": "api:Acme-Corp exports:acme-corp", "api:other": "api:other", "nobody": "", `*[\x1b`: `api:*[\x1b`,
	} {
		found, err := Search(t.Context(), n, part, "")
		if err != nil {
			t.Fatal(err)
		}
		for _, k := range found.Keys {
			if strings.Contains(k.Key, "Acme") && (k.BlockedUntilMs != start+600_000 || k.Remaining != 0 || k.Limit != 20) {
				t.Errorf("%+v", k)
			}
		}
		if got := names(found); got != want || found.Next != "" || found.Searched != 4 || found.Total != 4 {
			t.Errorf("%s: found %s, want %s, in %+v", part, got, want, found)
		}
	}
	// A blocked key is found though it holds nothing.
	n.do("OVERRIDE SET exports Globex:eu BLOCK")
	for part, want := range map[string]string{"globex": "exports:Globex:eu", "exports:glob": "exports:Globex:eu exports:glob", "ORTS:Globex:e": "exports:Globex:eu", "ex:eu": "exports:Globex:eu", "export": "exports:Globex:eu exports:acme-corp"} {
		found, err := Search(t.Context(), n, part, "")
		if err != nil {
			t.Fatal(err)
		}
		if got := names(found); got != want {
			t.Errorf("%s: found %s, want %s", part, got, want)
		}
	}
	n.do("OVERRIDE DEL exports Globex:eu BLOCK")
	n.do("SET counter 5")
	for part, value := range map[string]bool{"counter": true, "partner": false} {
		if found, err := Search(t.Context(), n, part, ""); err != nil || len(found.Keys) != 1 || found.Keys[0].Value != value {
			t.Errorf("%s: %+v, %v", part, found, err)
		}
	}
	top, err := Top(t.Context(), n, TopOptions{Overrides: true})
	if err != nil {
		t.Fatal(err)
	}
	if len(top.Denied) != 1 || top.Denied[0] != (Rate{Key: "api:Acme-Corp", PerMinute: 1, ErrorPerMinute: 0, Refused: true, BlockedUntilMs: start + 600_000, DeniedUntilMs: start + 600_000}) || len(top.Busy) != 4 {
		t.Errorf("%+v", top)
	}
	n.do("POLICY SET zoned calendar-window 1000 month TZ Europe/Berlin")
	n.do("OVERRIDE SET zoned k 5 day")
	if all, _, err := Exceptions(t.Context(), n, "zoned"); err != nil || len(all) != 1 || all[0].Text != "5 a day" {
		t.Errorf("%+v, %v", all, err)
	}
	if want := []Exception{{"api:partner", "a burst of 200, then 1,000 a minute", "launch", start + 3_600_000, nil}}; !reflect.DeepEqual(top.Exceptions, want) {
		t.Errorf("%+v, want %+v", top.Exceptions, want)
	}
}

// TestTopHasLongKeysWhole: the command TOP cuts them off.
func TestTopHasLongKeysWhole(t *testing.T) {
	n := newNode(t)
	n.do("POLICY SET api 1 1/m")
	key := "/articles?id=" + strings.Repeat("7", 1000)
	for range 2 {
		n.do("LIMIT api", key)
	}
	if top, err := Top(t.Context(), n, TopOptions{Overrides: true}); err != nil || top.Denied[0].Key != "api:"+key {
		t.Errorf("%+v, %v", top, err)
	}
}

func names(found *Found) string {
	var all []string
	for _, k := range found.Keys {
		all = append(all, k.Key)
	}
	return strings.Join(all, " ")
}

// TestNamed finds the key to be changed, or all that can be meant.
func TestNamed(t *testing.T) {
	n := newNode(t)
	n.do("POLICY SET api 20 100/m")
	n.do("POLICY SET exports 20 100/m")
	n.do("LIMIT api acme")
	n.do("LIMIT api both")
	n.do("OVERRIDE SET exports both BLOCK")
	n.do("THROTTLE bare 1 1/m")
	n.do("THROTTLE other:bare 1 1/m")
	for name, want := range map[string]string{
		"api:acme": "api:acme", "api:new": "api:new", "acme": "api:acme", "bare": "bare", "other:bare": "other:bare", "both": "api:both exports:both",
		"ac": "api:ac exports:ac", "new:1": "api:new:1 exports:new:1", `\x61cme`: "api:acme",
	} {
		keys, err := findNamedKeys(t.Context(), n, name)
		if got := strings.Join(keys, " "); err != nil || got != want {
			t.Errorf("%s can be %s, want %s; %v", name, got, want, err)
		}
	}
}

// TestKeysAsWordsOfAShell has a shell read keys that strangers have chosen.
func TestKeysAsWordsOfAShell(t *testing.T) {
	keys := []string{
		"api:acme", "--help", "-", "a b", "a'b", `a"b`, `$(touch x)`, "`x`", "a;b", "!!", "~", "*", "#x", "\x1b]0;x\a", "\n", `\`, `\x41`, "\xff\xfe", "é", "\u202e", "<img src=x onerror=alert(1)>", "a=b",
		strings.Repeat("\x01", 4096), strings.Repeat("'", 4096),
	}
	line := "printf '%s\\n'"
	for _, key := range keys {
		line += " " + shellQuoteKey(key)
	}
	out, err := exec.Command("sh", "-c", line).Output()
	words := strings.Split(strings.TrimSuffix(string(out), "\n"), "\n")
	if err != nil || len(words) != len(keys) {
		t.Fatalf("%d words of %d keys, %v", len(words), len(keys), err)
	}
	for i, key := range keys {
		if Unescape(words[i]) != key || words[i][0] == '-' {
			t.Errorf("%.80q is written as %.80s, and read as %.80q", key, shellQuoteKey(key), words[i])
		}
	}
}

func FuzzKeysAreWrittenForPeople(f *testing.F) {
	for _, key := range []string{"api:user:42", "\x1b[2J", "\xff\\x41", `\\x41`, "é\u202e\u00a0", ""} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		text := Escape(key)
		if Unescape(text) != key {
			t.Errorf("%q is written %s and read as %q", key, text, Unescape(text))
		}
		if strings.ContainsFunc(text, func(r rune) bool {
			return r < ' ' || r == '\u007f' || r == '\ufffd' || (r >= '\u0080' && r < '\u00a1') || r == '\u202e'
		}) && !strings.Contains(key, "\ufffd") {
			t.Errorf("%q is written as %q", key, text)
		}
	})
}

func TestAWindowsDebtIsAgainstThePresentLimit(t *testing.T) {
	for _, window := range []string{"calendar-window 10 day", "fixed-window 10 1d", "sliding-window 10 1d", "sliding-log 10 1d"} {
		n, period := newNode(t), strings.Fields(window)[2]
		n.do("POLICY SET p " + window)
		n.do("OVERRIDE SET p k 60 " + period)
		n.do("LIMIT p k 60")
		n.do("OVERRIDE DEL p k")
		if why := n.look("p:k").Why; !strings.Contains(why, "50 more than its limit of 10") {
			t.Errorf("%s, lowered: %s", window, why)
		}
		n.do("LIMIT p k")
		n.do("OVERRIDE SET p k 60 " + period)
		if why := n.look("p:k").Why; !strings.Contains(why, "All 60") {
			t.Errorf("%s, raised again: %s", window, why)
		}
	}
}
