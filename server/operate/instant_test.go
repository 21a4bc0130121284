//go:build !race

package operate

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/resp"
)

// interruptedServer calls interrupt before each command, whether that begins a round trip or not.
type interruptedServer struct {
	*node
	sent      int
	interrupt func(sent int, command []string)
}

func (s *interruptedServer) Do(ctx context.Context, commands ...[]string) (replies []resp.Reply, err error) {
	for _, command := range commands {
		s.interrupt(s.sent, command)
		s.sent++
		reply, err := s.node.Do(ctx, command)
		if err != nil {
			return nil, err
		}
		replies = append(replies, reply...)
	}
	return replies, nil
}

// raceBench is a server with a policy of two units, and a new key for each trial.
type raceBench struct {
	*node
	key   string
	nowMs int64
}

func (b *raceBench) run(lines ...string) {
	for _, line := range lines {
		b.do(strings.ReplaceAll(line, "KEY", b.key))
	}
}

func (b *raceBench) advance(ms int64) {
	b.nowMs += ms
	b.at(b.nowMs)
}

func (b *raceBench) drain() { b.run("LIMIT p KEY", "LIMIT p KEY") }

func (b *raceBench) ban() { b.run("LIMIT p KEY 3", "LIMIT p KEY 3", "LIMIT p KEY 3") }

// findContradiction returns what is wrong with a report on a key that time alone will allow, or "".
func findContradiction(k *Key) string {
	for i, p := range k.Forecast[1:] {
		if p.InMs < k.Forecast[i].InMs {
			return "the forecast goes back in time"
		}
	}
	switch {
	case k.Allowed != (k.Remaining > 0), k.Remaining > k.Limit, k.Remaining != k.Forecast[0].Left:
		return "remaining is wrong"
	case k.Allowed && k.UntilMs != 0, !k.Allowed && k.UntilMs <= k.TimeMs:
		return "until_ms is wrong"
	case k.UntilMs > k.TimeMs+dayMs:
		return "until_ms is a period late"
	}
	return ""
}

const dayMs = 24 * hourMs

// TestReportDescribesOneInstant lets an event happen before each command of a report in turn.
func TestReportDescribesOneInstant(t *testing.T) {
	waitOut := func(b *raceBench) { b.advance(dayMs - (start+b.nowMs)%dayMs) } // until midnight
	override := func(words string) func(*raceBench) {
		return func(b *raceBench) { b.run("OVERRIDE SET p KEY " + words) }
	}
	type steps []func(*raceBench)
	drain, ban := (*raceBench).drain, (*raceBench).ban
	useOne := func(b *raceBench) { b.run("LIMIT p KEY") }
	races := []struct {
		name          string
		before, event steps
	}{
		{"refill", steps{drain}, steps{waitOut}},
		{"refill and drain", steps{drain}, steps{waitOut, drain}},
		{"drain", steps{useOne}, steps{useOne}},
		{"first requests", nil, steps{drain}},
		{"ban ends", steps{ban}, steps{waitOut}},
		{"ban begins", steps{useOne}, steps{ban}},
		{"block ends", steps{override("BLOCK FOR 1s")}, steps{waitOut}},
		{"block begins", nil, steps{override("BLOCK FOR 1s")}},
		{"raise ends", steps{override("x5 FOR 1s"), useOne}, steps{waitOut}},
	}
	for i, limit := range []string{
		"token-bucket 2 2/m", "leaky-bucket 2 2/m", "fixed-window 2 1m", "sliding-window 2 20s", "sliding-log 2 1m", "concurrency 2 1m",
		"calendar-window 2 day", "calendar-window 2 day JITTER 100",
	} {
		b := &raceBench{node: newNode(t)}
		b.do("POLICY SET p " + limit + " BAN 3 1h 30s")
		for j, race := range races {
			for at, happened := 0, true; happened; at++ {
				b.key, happened = fmt.Sprint("k", i, "-", j, "-", at), false
				waitOut(b)
				b.advance(dayMs - minuteMs)
				for _, step := range race.before {
					step(b)
				}
				s := &interruptedServer{node: b.node, interrupt: func(sent int, _ []string) {
					if sent != at {
						return
					}
					happened = true
					for _, step := range race.event {
						step(b)
					}
				}}
				k, err := Glance(t.Context(), s, "p:"+b.key)
				if err != nil {
					t.Fatal(err)
				}
				if fault := findContradiction(k); fault != "" {
					t.Errorf("%s, %s before command %d: %s: %s", limit, race.name, at, fault, formatReport(k))
				} else if !k.Allowed && len(race.event) == 1 {
					b.requireAllowedAt(k, race.name)
				}
			}
		}
	}
}

// requireAllowedAt checks that the key passes at the time that its report gives.
func (b *raceBench) requireAllowedAt(k *Key, race string) {
	b.advance(max(k.UntilMs-start-b.nowMs, 0))
	if reply := b.do("LIMIT p " + b.key + " PEEK"); replyInt(itemAt(reply, 0)) == 0 {
		b.t.Errorf("%s: still denied: %s", race, formatReport(k))
	}
}

// TestReportOnKeyThatKeepsChanging ends or begins a block right after every verdict.
func TestReportOnKeyThatKeepsChanging(t *testing.T) {
	for _, blocked := range []bool{false, true} {
		b := &raceBench{node: newNode(t), key: "k"}
		b.do("POLICY SET p 2 2/m")
		set := map[bool]string{true: "OVERRIDE SET p k BLOCK FOR 1m", false: "OVERRIDE DEL p k"}
		b.run(set[blocked])
		previous := ""
		s := &interruptedServer{node: b.node, interrupt: func(_ int, command []string) {
			if previous == "LIMIT" {
				blocked = !blocked
				b.run(set[blocked])
			}
			previous = command[0]
		}}
		k, err := Glance(t.Context(), s, "p:k")
		if err != nil {
			t.Fatal(err)
		}
		if fault := findContradiction(k); fault != "" {
			t.Errorf("%s: %s", fault, formatReport(k))
		}
	}
}

func TestReportOnInlineLimitThatExpires(t *testing.T) {
	b := &raceBench{node: newNode(t)}
	for at, happened := 0, true; happened; at++ {
		happened = false
		b.do("THROTTLE k 2 2/m 2")
		s := &interruptedServer{node: b.node, interrupt: func(sent int, _ []string) {
			if sent == at {
				happened = true
				b.advance(minuteMs)
			}
		}}
		k, err := Glance(t.Context(), s, "k")
		if err != nil {
			t.Fatal(err)
		}
		if k.Known() && findContradiction(k) != "" {
			t.Errorf("before command %d: %s: %s", at, findContradiction(k), formatReport(k))
		}
	}
}

func TestDenialEndsWithTheFirstOfManyLeases(t *testing.T) {
	b := &raceBench{node: newNode(t), key: "k"}
	b.do("POLICY SET p concurrency 40 1m")
	for range 40 {
		b.run("LIMIT p k")
		b.advance(1000)
	}
	if k := b.look("p:k"); k.UntilMs != start+minuteMs {
		t.Errorf("denied for %d ms, want 20 s", k.UntilMs-k.TimeMs)
	}
}
