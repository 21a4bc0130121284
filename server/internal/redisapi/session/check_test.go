package session

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/backend/local"
	"github.com/stint-dev/stint/server/internal/command"
)

// recorded decides, and notes each batch as the store gets it.
type recorded struct {
	store.Store
	batches []string
}

func (r *recorded) Run(b *store.Batch) bool {
	var lines []string
	for _, q := range b.Requests {
		lines = append(lines, string(bytes.Join(q.Args, []byte(" "))))
	}
	r.batches = append(r.batches, strings.Join(lines, "; "))
	return r.Store.Run(b)
}

// deciding returns a session on a real engine, whose clock stands still.
func deciding(t testing.TB) *Session {
	s, _, server := fated(t, policy.FailError)
	a, clock := &server.Asker, local.NewClockFrom(nil, 0)
	clock.Freeze(1e18)
	a.Store, a.Fields = local.New(a.State, clock, &command.Executor{Table: server.Commands}), answer.RateLimit
	send(s, "POLICY SET api 2 1/s", "POLICY SET ttl 2 1/s", "POLICY SET jobs concurrency 1 1m")
	return s
}

// A store knows only LIMITALL, so a leader of any release decides, and a pipeline waits for one commit.
func TestChecksShareABatchWithOtherCommands(t *testing.T) {
	s := deciding(t)
	r := &recorded{Store: s.server.Asker.Store}
	s.server.Asker.Store = r
	got, _ := send(s, "CHECK api a 1 ID x TTL 7s", "SETTLE api:a x 2", "check nope a 1", "CHECK ttl id 1 jobs a 1 maxwait 1s id y")
	const batch = "LIMITALL api a 1 ID x TTL 7s; SETTLE api:a x 2; LIMITALL nope a 1; LIMITALL ttl id 1 ID y jobs a 1 ID y MAXWAIT 1s"
	if len(r.batches) != 1 || r.batches[0] != batch {
		t.Errorf("batches %q, want %q", r.batches, batch)
	}
	const want = `*5 :200 *4 $16 RateLimit-Policy $13 "api";q=2;w=2 $9 RateLimit $13 "api";r=1;t=1 $0  :0 *1 *7 $3 api :1 :2 :1 :0 :1000 +ok :1 -ERR unknown policy 'nope'`
	got = strings.ReplaceAll(got, "\r\n", " ")
	if !strings.HasPrefix(got, want) || !strings.HasSuffix(got, "*8 $4 jobs :1 :1 :0 :0 :60000 +ok $1 y ") {
		t.Errorf("replies %s", got)
	}
}

func TestMalformedChecksChargeNothing(t *testing.T) {
	s := deciding(t)
	for line, want := range map[string]string{
		"CHECK api a":                            "-ERR wrong number",
		"CHECK api a 1 api":                      "-ERR syntax error: want CHECK policy key cost",
		"CHECK api a 1 api b":                    "-ERR syntax error",
		"CHECK api a 1 ID":                       "-ERR syntax error",
		"CHECK api a 1 ID x ID x":                "-ERR syntax error",
		"CHECK api a 1 ID x api b 1":             "-ERR syntax error",
		"CHECK ID x TTL 1s":                      "-ERR syntax error",
		"CHECK api a ID x 1":                     "-ERR syntax error",
		"CHECK api a one":                        "-ERR invalid cost",
		"CHECK api a 1 TTL 1s":                   "-ERR TTL says how long",
		"CHECK api a 1 ID x TTL soon":            "-ERR invalid",
		"CHECK api a 1 jobs a 1":                 "-ERR policy 'jobs' limits concurrency",
		"CHECK" + strings.Repeat(" api a 0", 65): "-ERR too many limits: CHECK",
		"MULTI;CHECK api a 1;EXEC":               "+OK\r\n-ERR CHECK inside MULTI is not allowed",
	} {
		if got, _ := send(s, strings.Split(line, ";")...); !strings.HasPrefix(got, want) {
			t.Errorf("%.40s: %q, want %q", line, got, want)
		}
	}
	s.Command([][]byte{[]byte("EVAL"), []byte("return redis.pcall('CHECK', 'api', 'a', 1)"), []byte("0")}, true)
	if got, _ := send(s, "EXISTS api:a"); got != "-ERR CHECK is not allowed in a script: use LIMITALL\r\n:0\r\n" {
		t.Errorf("in a script, and then the key: %q", got)
	}
}

func TestChecksInAnOutage(t *testing.T) {
	const check, open = "CHECK token-bucket:5:1/s a 1", "*5\r\n:200\r\n*2\r\n$16\r\nX-Ratelimit-Mode\r\n$4\r\nopen\r\n"
	for _, c := range []struct {
		mode     policy.FailMode
		fate     store.Outcome
		fallback bool
		want     string
	}{
		{policy.FailError, store.NotApplied, false, down},
		{policy.FailOpen, store.Unknown, true, unclear},
		{policy.FailOpen, store.NotApplied, false, open},
		{policy.FailOpen, store.NotApplied, true, "*2\r\n+" + down[1:] + open},
		{policy.FailClosed, store.NotApplied, false, "*5\r\n:503\r\n"},
		{policy.FailClosed, store.Unknown, false, "*5\r\n:503\r\n"},
		{policy.FailLocal, store.Unknown, true, "*5\r\n:503\r\n"},
	} {
		s, _, _ := fated(t, c.mode, c.fate)
		s.conn.Fallback = c.fallback
		if got, _ := send(s, check, check); !strings.HasPrefix(got, c.want) || got[:len(got)/2] != got[len(got)/2:] {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestChecksWithFullMemoryFollowTheFailureModeInEveryDatabase(t *testing.T) {
	fresh := "CHECK api " + strings.Repeat("n", 100) + " 1 "
	for _, db := range []string{"0", "1"} {
		for _, id := range []string{"", " ID x"} {
			for mode, status := range map[policy.FailMode]string{policy.FailOpen: "200", policy.FailClosed: "503"} {
				s := deciding(t)
				s.server.Asker.Mode = mode
				send(s, "SELECT "+db, "CHECK api spent 2", "CHECK api half 1", "SET ballast "+strings.Repeat("x", 2<<20))
				s.server.Asker.State.SetMaxMemory(1 << 20)
				if got, _ := send(s, fresh+"api half 1"+id); !strings.HasPrefix(got, "*5\r\n:"+status) || !strings.Contains(got, "+"+mode.String()) {
					t.Errorf("database %s, mode %v%s: %q", db, mode, id, got)
				}
				if got, _ := send(s, fresh+"api spent 1"+id); !strings.HasPrefix(got, "*5\r\n:429") {
					t.Errorf("database %s, mode %v%s, with a limit that is spent: %q", db, mode, id, got)
				}
				if got, _ := send(s, "CHECK api half 1"); strings.HasPrefix(got, "*5\r\n:429") != (mode == policy.FailOpen) {
					t.Errorf("database %s, mode %v: the other limit is charged only if the request passes: %q", db, mode, got)
				}
			}
		}
	}
}

// withoutRoom returns a session whose memory is full, and a limit with a key that does not fit. wide:u and narrow:u exist.
func withoutRoom(t *testing.T, mode policy.FailMode) (s *Session, fresh string) {
	s = deciding(t)
	s.server.Asker.Mode = mode
	send(s, "POLICY SET wide 100 1/d", "POLICY SET narrow 3 1/d", "CHECK wide u 1 narrow u 1", "SET ballast "+strings.Repeat("x", 2<<20))
	s.server.Asker.State.SetMaxMemory(1 << 20)
	return s, " api " + strings.Repeat("n", 100) + " 1"
}

func TestEverySpellingOfACostIsChargedWithFullMemory(t *testing.T) {
	for _, cost := range []string{"20", "20.0", "2.0E1", "2e+01"} {
		s, fresh := withoutRoom(t, policy.FailOpen)
		reply, _ := send(s, "CHECK wide u "+cost+fresh)
		left, _ := send(s, "LIMIT wide u PEEK")
		if !strings.HasPrefix(reply, "*5\r\n:200") || !strings.Contains(left, ":100\r\n:79\r\n") {
			t.Errorf("cost %s: %q and then %q, want 200 and 79 left", cost, reply, left)
		}
	}
}

func TestDeniedChecksOfAPipelineChargeNothingWithFullMemory(t *testing.T) {
	for _, mode := range []policy.FailMode{policy.FailError, policy.FailOpen} {
		for _, terms := range []string{"", " ID request-#", " MAXWAIT 1s"} {
			s, fresh := withoutRoom(t, mode)
			var pipeline []string
			for i := range 20 {
				pipeline = append(pipeline, "CHECK wide u 1 narrow u 1"+fresh+strings.ReplaceAll(terms, "#", fmt.Sprint(i)))
			}
			replies, _ := send(s, pipeline...)
			left, _ := send(s, "LIMIT wide u PEEK")
			if denials := strings.Count(replies, "*5\r\n:429"); denials != 18 || !strings.Contains(left, ":100\r\n:97\r\n") {
				t.Errorf("--fail %v%s: %d denials and then %q, want 18 and 97 left", mode, terms, denials, left)
			}
		}
	}
}

func TestACancellationInTheSamePipelineFindsWhatFullMemoryHasLeft(t *testing.T) {
	s, fresh := withoutRoom(t, policy.FailError)
	got, _ := send(s, "CHECK narrow u 1"+fresh+" ID x", "SETTLE narrow:u x 0", "LIMIT narrow u PEEK")
	if !strings.HasPrefix(got, "-OOM ") || !strings.Contains(got, "\r\n:1\r\n*6\r\n:1\r\n:3\r\n:2\r\n") {
		t.Errorf("%q, want OOM, a receipt that is found, and 2 left", got)
	}
}

func TestAModeThatAnswersForFullMemoryIsCounted(t *testing.T) {
	for _, mode := range []policy.FailMode{policy.FailOpen, policy.FailClosed} {
		for _, id := range []string{"", " ID x"} {
			s, fresh := withoutRoom(t, mode)
			send(s, "CHECK"+fresh+id)
			if n := s.server.Asker.State.Undecided(mode); n != 1 {
				t.Errorf("--fail %v%s: counted %d times", mode, id, n)
			}
		}
	}
}

// Whatever the words, CHECK has one reply, and it charges no key that the ACL is not told of.
func FuzzCheck(f *testing.F) {
	for _, seed := range []string{"api a 1", "api a 1 ID x TTL 1s MAXWAIT 0", "ttl ttl 1 TTL 1s ID x", "api a 1 ttl id 1", "jobs a 1 maxwait 1 id id", "api a 9"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, line string) {
		s, args := deciding(t), bytes.Split([]byte("CHECK "+line), []byte(" "))
		s.Command(args, true)
		out, _ := flush(s, nil)
		if rest, err := skipValue(out); err != nil || len(rest) > 0 {
			t.Fatalf("%q: %v in %q", line, err, out)
		}
		cmd, named := s.server.Commands.Named(args[0]), []string(nil)
		if cmd.Takes(len(args)) {
			for i, key := range cmd.Keys(args) {
				named = append(named, fmt.Sprintf("%s:%s", cmd.Policies(args)[i], key))
			}
		}
		for _, key := range named {
			s.Command([][]byte{[]byte("DEL"), []byte(key)}, true)
		}
		if got, _ := send(s, "DBSIZE"); !strings.HasSuffix(got, ":0\r\n") {
			t.Fatalf("%q has charged a key besides %q", line, named)
		}
	})
}

func BenchmarkCheck(b *testing.B) {
	for _, line := range []string{"LIMITALL api a 0", "CHECK api a 0", "CHECK api a 3"} {
		b.Run(line, func(b *testing.B) {
			s, args, out := deciding(b), words(line), []byte(nil)
			for i := 0; b.Loop(); i++ {
				s.Command(args, true)
				if i%16 == 15 {
					out, _ = flush(s, out[:0])
				}
			}
		})
	}
}
