package session

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/answer"
	"github.com/stint-dev/stint/server/internal/backend/local"
	"github.com/stint-dev/stint/server/internal/command"
)

// remote decides as another node would: it gets only the args.
type remote struct{ store.Store }

func (r remote) Run(b *store.Batch) bool {
	for i := range b.Requests {
		b.Requests[i].Parsed = nil
	}
	return r.Store.Run(b)
}

var policiesOfEachKind = []string{
	"POLICY SET log sliding-log 6 1m TIER pro 9",
	"POLICY SET window sliding-window 3 1m BAN 2 1m 30s",
	"POLICY SET scaled sliding-log 20 1m SCALE 50",
	"POLICY SET special sliding-log 3 1m",
	"POLICY SET bucket token-bucket 5 5/m",
	"POLICY SET trial fixed-window 2 1m SHADOW",
	"POLICY SET billed calendar-window 40 day HISTORY 2",
	"POLICY SET jobs concurrency 3 10s",
	"OVERRIDE SET special k0 BLOCK",
	"OVERRIDE SET special k1 7 2m",
	"OVERRIDE SET special 10.0.0.0/8 BLOCK",
}

// randomCheck returns a CHECK or a LIMITALL, which is sometimes invalid or a repeat.
func randomCheck(random *rand.Rand) string {
	pick := func(words ...string) string { return words[random.IntN(len(words))] }
	limit := func() string {
		name := pick("log", "log@pro", "window", "scaled", "special", "bucket", "trial", "billed", "jobs", "sliding-log:4:30s")
		return fmt.Sprintf(" %s k%d %s", name, random.IntN(3), pick("1", "1", "1", "1", "0", "2", "2.0", "50"))
	}
	switch random.IntN(40) {
	case 0:
		return "CHECK" + limit() + pick(" none k 1", " log k x", " TTL 1s", " ID x TTL x", " UNLESSBLOCKED x")
	case 1, 2:
		return "LIMITALL" + limit() + limit()
	case 3:
		return "PING"
	}
	line := "CHECK" + limit()
	for range random.IntN(3) * random.IntN(2) {
		line += limit()
	}
	if random.IntN(4) > 0 {
		line += fmt.Sprintf(" ID r%d%s", random.IntN(60), pick("", " TTL 7s"))
	}
	return line + pick("", " UNLESSBLOCKED 192.0.2.1", " UNLESSBLOCKED 192.0.2.1", " UNLESSBLOCKED 10.0.0.1") + pick("", " WITH MODES")
}

// A check that is decided in this process is neither encoded nor parsed on its way, and one in a pipeline is
// prefetched with its neighbours. Neither may show in a reply.
func TestACheckGetsTheSameReplyOnEveryPath(t *testing.T) {
	transcript := func(pipelined, forwarded bool) (replies []string) {
		s, _, server := fated(t, policy.FailError)
		a, clock, now := &server.Asker, local.NewClockFrom(nil, 0), int64(1e18)
		clock.Freeze(now)
		a.Store, a.Fields = local.New(a.State, clock, &command.Executor{Table: server.Commands}), answer.RateLimit
		if forwarded {
			a.Store = remote{a.Store}
		}
		if got, _ := send(s, policiesOfEachKind...); strings.Contains(got, "-ERR") {
			t.Fatal(got)
		}
		random := rand.New(rand.NewPCG(1, 2))
		for range 150 {
			now += random.Int64N(25e9)
			clock.Freeze(now)
			pipeline := make([]string, 1+random.IntN(24))
			for i := range pipeline {
				pipeline[i] = randomCheck(random)
			}
			var all string
			if pipelined {
				all, _ = send(s, pipeline...)
			} else {
				for _, line := range pipeline {
					reply, _ := send(s, line)
					all += reply
				}
			}
			replies = append(replies, all)
		}
		return replies
	}
	want := transcript(false, true)
	for _, part := range []string{":200", ":429", "+repeat", "+blocked", "+banned", "+shadow", "-ERR"} {
		if !strings.Contains(strings.Join(want, ""), part) {
			t.Errorf("no reply has %s", part)
		}
	}
	for _, pipelined := range []bool{false, true} {
		for i, got := range transcript(pipelined, false) {
			if got != want[i] {
				t.Fatalf("pipelined %t, round %d:\n got %q\nwant %q", pipelined, i, got, want[i])
			}
		}
	}
}

// Until a charge converts the counter of an edited policy, t is the time that the converted counter would give.
func TestTheNextUnitOfACounterThatAwaitsConversion(t *testing.T) {
	for _, from := range []string{"sliding-log", "fixed-window"} {
		s, _, server := fated(t, policy.FailError)
		a, clock := &server.Asker, local.NewClockFrom(nil, 0)
		clock.Freeze(1e18)
		a.Store, a.Fields = local.New(a.State, clock, &command.Executor{Table: server.Commands}), answer.RateLimit
		send(s, "POLICY SET p "+from+" 6 10s", "CHECK p k 1")
		clock.Freeze(1e18 + 4e9)
		send(s, "CHECK p k 2", "POLICY SET p sliding-window 6 10s")
		if got, _ := send(s, "CHECK p k 0"); !strings.Contains(got, `"p";r=3;t=10`) {
			t.Errorf("from %s: %q", from, got)
		}
	}
}
