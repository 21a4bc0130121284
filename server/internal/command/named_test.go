package command

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"pgregory.net/rapid"

	"github.com/stint-dev/stint/engine/store"
)

// TestRepliesUnderPolicies fixes replies byte for byte, in the order in which they come
// about. {2|3} stands for what differs between RESP2 and RESP3.
func TestRepliesUnderPolicies(t *testing.T) {
	for _, proto := range []uint8{2, 3} {
		r := newRoom(t)
		r.proto = proto
		null, pairs := "$-1\r\n", func(n int) string { return fmt.Sprintf("*%d\r\n", 2*n) }
		if proto == 3 {
			null, pairs = "_\r\n", func(n int) string { return fmt.Sprintf("%%%d\r\n", n) }
		}
		bulk := func(words ...string) (s string) {
			for _, w := range words {
				s += fmt.Sprintf("$%d\r\n%s\r\n", len(w), w)
			}
			return s
		}
		api := pairs(12) + bulk("name", "api", "algorithm", "token-bucket", "capacity") + ":20\r\n" +
			bulk("rate", "100/m", "unit", "content-bytes", "fail", "closed", "shadow", "yes", "jitter") + ":0\r\n" +
			bulk("ban", "5 1m 1h", "scale") + ":50\r\n" +
			bulk("source", "command", "spec", "token-bucket 20 100/m UNIT content-bytes FAIL closed SHADOW BAN 5 1m 1h SCALE 50")
		jobs := pairs(12) + bulk("name", "jobs", "algorithm", "concurrency", "limit") + ":2\r\n" +
			bulk("ttl", "30s", "unit", "requests", "fail", "default", "shadow", "no", "jitter") + ":0\r\n" +
			bulk("ban", "no", "scale") + ":100\r\n" + bulk("source", "command", "spec", "concurrency 2 30s")
		for _, c := range []struct{ line, want string }{
			{"POLICY GET api", null},
			{"POLICY LIST", "*0\r\n"},
			{"POLICY SET jobs concurrency 2 30", "+OK\r\n"},
			{"POLICY SET api token-bucket 20 100/60s SCALE 50 SHADOW UNIT content-bytes ban 5 60 3600 FAIL closed", "+OK\r\n"},
			{"POLICY GET api", api},
			{"POLICY LIST", "*2\r\n" + api + jobs},
			{"POLICY DEL api", ":1\r\n"},
			{"POLICY DEL api", ":0\r\n"},

			{"LIMIT jobs k ID a", "*7\r\n:1\r\n:2\r\n:1\r\n:0\r\n:30000\r\n+ok\r\n$1\r\na\r\n"},
			{"LIMIT jobs k 2 ID b", "*7\r\n:0\r\n:2\r\n:1\r\n:30000\r\n:30000\r\n+quota\r\n" + null},
			{"LIMIT jobs k 3 ID b", "*7\r\n:0\r\n:2\r\n:1\r\n:-1\r\n:30000\r\n+quota\r\n" + null},
			{"LIMIT jobs k 0", "*7\r\n:1\r\n:2\r\n:1\r\n:0\r\n:30000\r\n+ok\r\n" + null},
			{"LIMIT jobs k PEEK", "*7\r\n:1\r\n:2\r\n:1\r\n:0\r\n:30000\r\n+ok\r\n" + null},
			{"ACQUIRE jobs:k 2 30 ID b", "*6\r\n:1\r\n:2\r\n:0\r\n:0\r\n:30000\r\n$1\r\nb\r\n"},
			{"ACQUIRE jobs:k 2 30 ID c", "*6\r\n:0\r\n:2\r\n:0\r\n:30000\r\n:30000\r\n" + null},
			{"ACQUIRE jobs:k 2 30 0", "*6\r\n:1\r\n:2\r\n:0\r\n:0\r\n:30000\r\n" + null},
			{"RENEW jobs:k b 90", ":1\r\n"},
			{"INSPECT jobs:k", pairs(8) + bulk("kind", "leases", "limit") + ":2\r\n" + bulk("ttl", "30s", "used") + ":2\r\n" + bulk("remaining") + ":0\r\n" +
				bulk("reset_ms") + ":90000\r\n" + bulk("leases") + ":2\r\n" + bulk("holders") + "*2\r\n*3\r\n" + bulk("a") + ":1\r\n:30000\r\n*3\r\n" + bulk("b") + ":1\r\n:90000\r\n"},
			{"RELEASE jobs:k a", ":1\r\n"},
			{"RELEASE jobs:k a", ":0\r\n"},
			{"RENEW jobs:k a 90", ":0\r\n"},
			{"RELEASE jobs:k b", ":1\r\n"},
			{"INSPECT jobs:k", null},

			{"LIMIT token-bucket:5:1 k 3", "*6\r\n:1\r\n:5\r\n:2\r\n:0\r\n:3000\r\n+ok\r\n"},
			{"LIMIT token-bucket:5:1 k 3", "*6\r\n:0\r\n:5\r\n:2\r\n:1000\r\n:3000\r\n+quota\r\n"},
			{"LIMIT token-bucket:5:1 k 3 atmost", "*6\r\n:2\r\n:5\r\n:0\r\n:0\r\n:5000\r\n+ok\r\n"},
			{"LIMIT calendar-window:500:day k 800 ATMOST", "*6\r\n:500\r\n:500\r\n:0\r\n:0\r\n:86400000\r\n+ok\r\n"},
			{"LIMIT calendar-window:500:day k 800 ATMOST", "*6\r\n:0\r\n:500\r\n:0\r\n:86400000\r\n:86400000\r\n+quota\r\n"},
			{"WINDOW w 5 1h 8 LOG ATMOST", "*5\r\n:5\r\n:5\r\n:0\r\n:0\r\n:3600000\r\n"},
			{"LIMIT token-bucket:5:1 k 3 FORCE", "*6\r\n:1\r\n:5\r\n:-3\r\n:0\r\n:8000\r\n+ok\r\n"},

			{"LIMITALL fixed-window:9:1h k 4 jobs k 1 ID a", "*4\r\n:1\r\n:-1\r\n:0\r\n*2\r\n" +
				"*7\r\n" + bulk("fixed-window:9:1h") + ":1\r\n:9\r\n:5\r\n:0\r\n:3600000\r\n+ok\r\n" +
				"*8\r\n" + bulk("jobs") + ":1\r\n:2\r\n:1\r\n:0\r\n:30000\r\n+ok\r\n" + bulk("a")},
			{"LIMITALL jobs k 1 ID b fixed-window:9:1h k 6", "*4\r\n:0\r\n:1\r\n:3600000\r\n*2\r\n" +
				"*8\r\n" + bulk("jobs") + ":1\r\n:2\r\n:1\r\n:0\r\n:30000\r\n+ok\r\n" + null +
				"*7\r\n" + bulk("fixed-window:9:1h") + ":0\r\n:9\r\n:5\r\n:3600000\r\n:3600000\r\n+quota\r\n"},
		} {
			if got := r.do(strings.Fields(c.line)...); got != c.want {
				t.Errorf("RESP%d %s:\n got %q\nwant %q", proto, c.line, got, c.want)
			}
		}
	}
}

// TestALeaseThatIsMadeGetsAnIDNobodyCanGuess fails when ids repeat or are short.
func TestALeaseThatIsMadeGetsAnIDNobodyCanGuess(t *testing.T) {
	r := newRoom(t)
	seen := map[string]bool{}
	for i := range 200 {
		line := []string{"LIMIT", "concurrency:1000:1", "k"}
		if i%2 == 0 {
			line = []string{"ACQUIRE", "k", "1000", "1"}
		}
		reply := r.do(line...)
		id := texts(t, reply[strings.Index(reply, "$"):])[0]
		if len(id) != 26 || seen[id] {
			t.Fatalf("%q, after %d others", id, len(seen))
		}
		seen[id] = true
		if got := r.do("RELEASE", map[bool]string{true: "k", false: "concurrency:1000:1:k"}[i%2 == 0], id); got != ":1\r\n" {
			t.Fatalf("the lease %s cannot be released: %q", id, got)
		}
	}
}

// TestLimitsOfOneKeyAreDecidedAsOne gives one policy and key several times, between
// others.
func TestLimitsOfOneKeyAreDecidedAsOne(t *testing.T) {
	r := newRoom(t)
	lines := []string{
		"LIMITALL fixed-window:9:1h k 4 fixed-window:5:1h k 1 fixed-window:9:1h k 4",
		"LIMITALL fixed-window:5:1h k 4 fixed-window:9:1h k 1 fixed-window:9:1h k 1",
		"LIMITALL fixed-window:5:1h k 5 fixed-window:9:1h k 1 fixed-window:9:1h k 0",
		"LIMITALL concurrency:9:30 k 4 ID a concurrency:9:30 k 5 ID a",
		"ACQUIRE concurrency:9:30:k 9 30 9 ID a", // the lease has both costs
		"LIMITALL fixed-window:9:1h big 9007199254740991 fixed-window:9:1h big 9007199254740991",
		"LIMITALL" + strings.Repeat(" fixed-window:64:1h many 1", 64),
	}
	one := "[fixed-window:64:1h :1 :64 :0 :0 :3600000 +ok]"
	expectReplies(t, lines, r.pipe(t, lines...), []string{
		"[:1 :-1 :0 [[fixed-window:9:1h :1 :9 :1 :0 :3600000 +ok] [fixed-window:5:1h :1 :5 :4 :0 :3600000 +ok] [fixed-window:9:1h :1 :9 :1 :0 :3600000 +ok]]]",
		"[:0 :1 :3600000 [[fixed-window:5:1h :1 :5 :4 :0 :3600000 +ok] [fixed-window:9:1h :0 :9 :1 :3600000 :3600000 +quota] [fixed-window:9:1h :0 :9 :1 :3600000 :3600000 +quota]]]",
		"[:0 :0 :3600000 [[fixed-window:5:1h :0 :5 :4 :3600000 :3600000 +quota] [fixed-window:9:1h :1 :9 :1 :0 :3600000 +ok] [fixed-window:9:1h :1 :9 :1 :0 :3600000 +ok]]]",
		"[:1 :-1 :0 [[concurrency:9:30 :1 :9 :0 :0 :30000 +ok a] [concurrency:9:30 :1 :9 :0 :0 :30000 +ok a]]]",
		"[:1 :9 :0 :0 :30000 a]",
		"[:0 :0 :-1 [[fixed-window:9:1h :0 :9 :9 :-1 :0 +quota] [fixed-window:9:1h :0 :9 :9 :-1 :0 +quota]]]",
		"[:1 :-1 :0 [" + one + strings.Repeat(" "+one, 63) + "]]",
	})
}

// drawCommand draws a command about few policies and few keys, so that they meet. What
// is under c may be a lease: it is always given an id, as one that is made is random.
func drawCommand(t *rapid.T) string {
	of := func(what string, all ...string) string { return rapid.SampledFrom(all).Draw(t, what) }
	policy := func() string {
		return of("policy", "a", "a", "b", "b", "c", "c", "token-bucket:5:1", "token-bucket:6:1", "concurrency:3:5", "sliding-log:4:2", "none", "token-bucket:x:1")
	}
	key := func() string { return of("key", "k", "l", "m", "n", "o") }
	leases := func(policy string) bool { return policy == "c" || strings.HasPrefix(policy, "concurrency") }
	switch rapid.IntRange(0, 24).Draw(t, "what") {
	case 0, 1, 2:
		name := of("name", "a", "b", "c")
		specs := []string{
			"token-bucket 5 1", "token-bucket 9 2", "leaky-bucket 5 1", "fixed-window 4 2", "sliding-window 4 2", "sliding-log 4 2",
			"token-bucket 5 1 SCALE 50", "token-bucket 2 1 BAN 2 10 3", "fixed-window 2 2 SHADOW",
		}
		if name == "c" {
			specs = []string{"concurrency 3 5", "concurrency 2 9", "concurrency 4 5 SCALE 50 BAN 2 10 3", "token-bucket 5 1"}
		}
		return "POLICY SET " + name + " " + of("spec", specs...)
	case 3:
		return "POLICY DEL " + of("name", "a", "b", "c")
	case 4, 5, 6:
		return "THROTTLE " + of("bucket", "k", "a:k", "b:l") + " 5 1"
	case 7, 8:
		line := "LIMITALL"
		for range rapid.IntRange(1, 4).Draw(t, "limits") {
			p := policy()
			line += " " + p + " " + key() + " " + of("cost", "0", "1", "2")
			if leases(p) {
				line += " ID " + key()
			}
		}
		return line
	case 9:
		return of("other", "DBSIZE", "FLUSHDB", "FLUSHALL", "POLICY LIST", "POLICY GET a", "EXISTS a:k b:k c:k", "INSPECT a:k", "INSPECT c:k")
	case 10:
		return "RELEASE " + policy() + ":" + key() + " " + key()
	case 11:
		return "ACQUIRE " + of("held", "c:k", "leases") + " 2 5 ID " + key()
	}
	p := policy()
	line := "LIMIT " + p + " " + key()
	if leases(p) {
		return line + " ID " + key()
	}
	return line + of("rest", "", "", "", " 2", " 0", " PEEK", " 3 FORCE", " 9 ATMOST", " x")
}

// TestAPipelineIsWhatItsCommandsAreOneByOne compares a batch, in which policies and
// announced keys are remembered from one command to the next, with the same commands in
// batches of their own. It fails when something is remembered for too long.
func TestAPipelineIsWhatItsCommandsAreOneByOne(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		whole, single := newRoom(t), newRoom(t)
		for range rapid.IntRange(1, 4).Draw(t, "batches") {
			var batch []store.Request
			var lines []string
			want := ""
			for range rapid.IntRange(1, 40).Draw(t, "commands") {
				line := drawCommand(t)
				whole.db = rapid.SampledFrom([]uint8{0, 0, 0, 0, 0, 0, 1}).Draw(t, "db")
				req, wrong := whole.request(bytes.Fields([]byte(line)))
				if wrong != "" {
					t.Fatalf("%s: %s", line, wrong)
				}
				lines = append(lines, fmt.Sprintf("%d> %s", req.DB, line))
				batch = append(batch, req)
				want += single.run(req)
			}
			if got := whole.run(batch...); got != want {
				t.Fatalf("%s\n  got %q\n want %q", strings.Join(lines, "\n"), got, want)
			}
			if a, b := hash(whole), hash(single); a != b {
				t.Fatalf("%s\nleaves another state", strings.Join(lines, "\n"))
			}
			later := rapid.Int64Range(0, 3_000_000_000).Draw(t, "later")
			whole.now += later
			single.now += later
		}
	})
}

// TestALeaderAnswersAsASingleNodeDoes runs batches as a cluster's leader does, whose
// decisions are held back, and then applied as their effects. What is counted is left out:
// it counts when it was agreed on.
func TestALeaderAnswersAsASingleNodeDoes(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		single, leader := newRoom(t), newRoom(t)
		overlay := leader.ks.NewOverlay()
		for range rapid.IntRange(1, 6).Draw(t, "batches") {
			batch := make([]store.Request, 1, 21)
			batch[0], _ = single.request(split("THROTTLE first 5 1")) // so that both see the time
			var lines []string
			for range rapid.IntRange(1, 20).Draw(t, "commands") {
				line := drawCommand(t)
				if line == "DBSIZE" {
					continue
				}
				req, wrong := single.request(split(line))
				if wrong != "" {
					t.Fatalf("%s: %s", line, wrong)
				}
				batch, lines = append(batch, req), append(lines, line)
			}
			want := single.run(batch...)
			tx := overlay.Begin(leader.now)
			out, _ := leader.exec.Execute(tx, batch, nil)
			if err := leader.ks.Apply(leader.now, overlay.Append(nil)); err != nil {
				t.Fatalf("%v", err)
			}
			overlay.AddCounts()
			if got := string(out); got != want {
				t.Fatalf("%s\n  got %q\n want %q", strings.Join(lines, "\n"), got, want)
			}
			if hash(leader) != hash(single) {
				t.Fatalf("%s\nleaves another state", strings.Join(lines, "\n"))
			}
			later := rapid.Int64Range(0, 3_000_000_000).Draw(t, "later")
			single.now += later
			leader.now += later
		}
	})
}

// TestPipelinesMeetOnTheSameKeys has several of them announce and decide at once. It fails
// when a key gets more or less than its limit.
func TestPipelinesMeetOnTheSameKeys(t *testing.T) {
	r := newRoom(t)
	r.do("POLICY", "SET", "p", "token-bucket", "500", "1")
	batch := make([]store.Request, 0, 40)
	for i := range 40 {
		line := fmt.Sprintf("LIMIT p %d", i%5)
		switch i % 8 {
		case 3:
			line = fmt.Sprintf("LIMITALL p %d 1 p %d 1", i%5, (i+1)%5)
		case 6:
			line = fmt.Sprintf("LIMIT none %d", i%5)
		}
		req, _ := r.request(split(line))
		batch = append(batch, req)
	}
	var passed [5]atomic.Int64
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for range 200 {
				for i, reply := range texts(t, r.run(batch...)) {
					if !strings.HasPrefix(reply, "[:1 ") {
						continue
					}
					passed[i%5].Add(1)
					if i%8 == 3 {
						passed[(i+1)%5].Add(1)
					}
				}
			}
		})
	}
	wg.Wait()
	for key := range passed {
		if n := passed[key].Load(); n != 500 {
			t.Errorf("%d of key %d passed, want 500", n, key)
		}
	}
}

// TestAKeyThatWasAnnouncedIsNotTakenForAnother has a key announced that is never asked
// for, as its policy is unknown, and then one made in the same place of memory.
func TestAKeyThatWasAnnouncedIsNotTakenForAnother(t *testing.T) {
	r := newRoom(t)
	r.do("POLICY", "SET", "a", "token-bucket", "5", "1")
	first, _ := r.request(split("THROTTLE x 5 1"))
	unknown, _ := r.request(split("LIMIT b k"))
	r.db = 1
	again, _ := r.request(split("LIMIT a k"))
	last, _ := r.request(split("POLICY DEL none"))
	r.run(again)
	if got, want := texts(t, r.run(first, unknown, again, last))[2], "[:1 :5 :3 :0 :2000 +ok]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// hash is that of all keys and policies.
func hash(r *room) uint64 {
	f, err := r.ks.Freeze()
	if err != nil {
		r.t.Fatalf("%v", err)
	}
	defer f.Close()
	return f.Hash()
}
