package session

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

// queueFor lets a session submit batches to its store, which answers on another goroutine.
func queueFor(s *Session) {
	asker := &s.server.Asker
	asker.Enqueue = func(b *store.Batch) bool {
		go func() {
			asker.Store.Run(b)
			b.Done(b)
		}()
		return false
	}
}

// submit is send as an event loop does it.
func submit(s *Session, continued bool, lines ...string) (reply string, end, submitted, concluded bool) {
	for _, line := range lines {
		s.Command(words(line), true)
	}
	answered := make(chan struct{})
	submitted = s.Submit(continued, func() { close(answered) })
	if submitted {
		<-answered
		concluded = s.Concluded()
	}
	out, _, why := s.Flush([]byte("before"), continued)
	return string(out), why != nil, submitted, concluded
}

// The rule of pipelines and the failure modes must not depend on who serves a connection.
func TestSubmittingChangesNoReply(t *testing.T) { compareSubmittedReplies(t, 24, 12) }

func compareSubmittedReplies(t *testing.T, seeds, minSubmits int) {
	commands := []string{
		"THROTTLE a 2 1/h 1", "THROTTLE b 2 1/h 1", "LIMIT 2/h a", "CHECK 2/h a 1", "CHECK 2/h a 1 ID x", "TTL a", "EVAL return 0",
		"PING", "NOSUCH", "SELECT 1", "MULTI", "EXEC", "KEYS *",
	}
	unixTime := regexp.MustCompile(`\d{10,}`)
	submits := 0
	for seed := range uint64(seeds) {
		random := rand.New(rand.NewPCG(seed, 0))
		fates := make([]store.Outcome, 20)
		for i := range fates {
			fates[i] = store.Outcome(random.IntN(3))
		}
		mode := []policy.FailMode{policy.FailError, policy.FailOpen, policy.FailClosed, policy.FailLocal}[seed%4]
		waits, waitsStore, _ := fated(t, mode, fates...)
		queues, queuesStore, _ := fated(t, mode, fates...)
		queueFor(queues)
		for range 8 {
			lines, continued := make([]string, 1+random.IntN(3)), random.IntN(4) == 0
			for i := range lines {
				lines[i] = commands[random.IntN(len(commands))]
			}
			want, wantEnd, _, _ := submit(waits, continued, lines...)
			got, end, submitted, _ := submit(queues, continued, lines...)
			got, want = unixTime.ReplaceAllString(got, "T"), unixTime.ReplaceAllString(want, "T")
			if got != want || end != wantEnd || queuesStore.ran != waitsStore.ran {
				t.Fatalf("seed %d, %q: got %q (end %v, %d run), want %q (end %v, %d run)", seed, lines, got, end, queuesStore.ran, want, wantEnd, waitsStore.ran)
			}
			if submitted {
				submits++
			}
		}
	}
	if submits < minSubmits {
		t.Errorf("only %d pipelines were submitted", submits)
	}
}

func TestOnlyAPipelineOfOneBatchIsSubmitted(t *testing.T) {
	for want, pipelines := range map[bool][][]string{
		true:  {{"THROTTLE a 2 1/h 1"}, {"LIMIT 2/h a", "CHECK 2/h a 1", "TTL a"}, {"EVAL return 0"}},
		false: {{"PING"}, {"TTL a", "PING"}, {"TTL a", "NOSUCH"}, {"KEYS *"}, {"EVAL return 0", "TTL a"}, {"MULTI", "TTL a", "EXEC"}, {"WATCH a"}},
	} {
		for _, lines := range pipelines {
			s, _, _ := fated(t, policy.FailError)
			queueFor(s)
			if _, _, submitted, _ := submit(s, false, lines...); submitted != want {
				t.Errorf("%q: submitted %v", lines, submitted)
			}
		}
	}
	s, _, server := fated(t, policy.FailError)
	queueFor(s)
	server.Asker.Sharded = func() bool { return true }
	if _, _, submitted, _ := submit(s, false, "TTL a"); submitted {
		t.Error("a batch has bypassed the router")
	}
}

// answerStore answers every batch by a function.
type answerStore struct {
	store.Store
	answer func(*store.Batch)
}

func (a answerStore) Run(b *store.Batch) bool {
	a.answer(b)
	return true
}

// Whatever may ask the store again would block an event loop.
func TestOnlyAWholeDecisionIsConcluded(t *testing.T) {
	replying := func(reply string) func(*store.Batch) {
		return func(b *store.Batch) { b.Out = append(b.Out, slices.Repeat([]byte(reply), len(b.Requests))...) }
	}
	for name, c := range map[string]struct {
		line   string
		answer func(*store.Batch)
		want   bool
	}{
		"decided":              {"TTL a", replying(":1\r\n"), true},
		"an error":             {"TTL a", replying("-WRONGTYPE no\r\n"), true},
		"an error for a CHECK": {"CHECK 2/h a 1", replying("-ERR no\r\n"), false},
		"not applied":          {"TTL a", func(b *store.Batch) { b.Outcome = store.NotApplied }, false},
		"unknown":              {"TTL a", func(b *store.Batch) { b.Outcome = store.Unknown }, false},
		"only the first":       {"TTL a", func(b *store.Batch) { b.Requests, b.Out = b.Requests[:1], append(b.Out, ":1\r\n"...) }, false},
	} {
		s, _, server := fated(t, policy.FailError)
		server.Asker.Store = answerStore{answer: c.answer}
		queueFor(s)
		if _, _, submitted, concluded := submit(s, false, c.line, c.line); !submitted || concluded != c.want {
			t.Errorf("%s: submitted %v, concluded %v", name, submitted, concluded)
		}
	}
}

func TestAClosedSessionLeavesItsBatchToTheStore(t *testing.T) {
	s, _, server := fated(t, policy.FailError)
	var held *store.Batch
	server.Asker.Enqueue = func(b *store.Batch) bool {
		held = b
		return false
	}
	s.Command(words("TTL a"), true)
	if !s.Submit(false, func() {}) {
		t.Fatal("not submitted")
	}
	s.Closed()
	if len(held.Requests) != 1 || len(held.Requests[0].Args) != 2 {
		t.Errorf("the store has %v", held.Requests)
	}
}
