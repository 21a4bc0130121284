package dispatch

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
)

var withOverrides = []string{
	"POLICY SET api 9 1/h", "OVERRIDE SET api bad BLOCK", "OVERRIDE SET api brief BLOCK FOR 1m", "OVERRIDE SET api 10.0.0.0/8 BLOCK", "OVERRIDE SET api vip OPEN",
	"POLICY SET login 1 1/h BAN 1 1m 1h", "LIMIT login guess", "LIMIT login guess", "POLICY SET lax 9 1/h FAIL open",
}

func TestBlocksAndBansHoldInEveryMode(t *testing.T) {
	for _, mode := range policy.FailModes {
		n := newNode(t, mode, withOverrides...)
		before := n.state(t)
		for line, want := range map[string]string{
			"LIMIT api bad":             "[:0 :9 :0 :-1 :-1 +blocked]",
			"LIMIT api brief PEEK":      "[:0 :9 :0 :60000 :60000 +blocked]",
			"LIMIT api k FROM 10.1.2.3": "[:0 :9 :0 :-1 :-1 +blocked]",
			"LIMIT api 10.1.2.3":        "[:0 :9 :0 :-1 :-1 +blocked]",
			"LIMIT login guess":         "[:0 :1 :0 :3600000 :3600000 +banned]",
			"LIMIT api bad SHADOW":      "[:1 :9 :0 :0 :0 +open]",
		} {
			if got := n.ask(t, line); got != want {
				t.Errorf("%v: %s: %s, want %s", mode, line, got, want)
			}
		}
		blocked := Limit{Policy: []byte("api"), Key: []byte("k"), Cost: 1, From: netip.MustParsePrefix("10.1.2.3/32")}
		limits := []Limit{{Policy: []byte("lax"), Key: []byte("k"), Cost: 1}, blocked}
		for name, s := range map[string]func(){"not applied": func() {}, "lost": func() { n.Asker.Store = losing{} }} {
			n.Asker.Store = n
			s()
			if d, ok, _ := n.Enforce(limits); !ok || d.Allowed || d.Status() != 429 || d.Limits[1].Reason != "blocked" {
				t.Errorf("%v, %s: a gateway gets %+v, %v", mode, name, d, ok)
			}
		}
		if n.state(t) != before {
			t.Errorf("%v has changed the state", mode)
		}
	}
}

// losingPart is a Partial store that has lost the reply to the only request.
type losingPart struct{ store.Store }

func (losingPart) Run(b *store.Batch) bool {
	b.Why, b.Out = "a test", append(b.Out, "-INDETERMINATE outcome unknown: a test\r\n"...)
	return true
}

func TestBlocksAndBansHoldAfterALostReply(t *testing.T) {
	const unknown = "-INDETERMINATE outcome unknown: a test"
	for _, mode := range policy.FailModes {
		for _, s := range []store.Store{losing{}, losingPart{}} {
			n := newNode(t, mode, withOverrides...)
			n.Asker.Store, n.Partial = s, true
			for line, want := range map[string]string{
				"LIMIT api bad":              "[:0 :9 :0 :-1 :-1 +blocked]",
				"LIMIT api k FROM 10.1.2.3":  "[:0 :9 :0 :-1 :-1 +blocked]",
				"LIMIT login guess":          "[:0 :1 :0 :3600000 :3600000 +banned]",
				"LIMITALL lax k 1 api bad 1": "[:0 ",
				"LIMIT lax k":                unknown,
				"LIMIT api vip":              unknown,
				"LIMIT api bad FORCE":        unknown,
				"LIMIT api bad SHADOW":       unknown,
				"THROTTLE api:bad 1 1/s":     unknown,
			} {
				if got := n.ask(t, line); !strings.HasPrefix(got, want) {
					t.Errorf("%v, %T: %s: %s, want %s", mode, s, line, got, want)
				}
			}
		}
	}
}

func TestABlockEndsDuringAnOutageAndChargesNoShare(t *testing.T) {
	n := newNode(t, policy.FailLocal, withOverrides...)
	n.ask(t, "LIMITALL api k 3 api brief 1")
	n.now += 60e9
	if got, want := n.ask(t, "LIMITALL api k 3 api brief 1")[:4], "[:1 "; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestExemptKeysPassModeClosed(t *testing.T) {
	n := newNode(t, policy.FailClosed, withOverrides...)
	if got, want := n.ask(t, "LIMIT api vip"), "[:1 :9 :9 :0 :0 +exempt]"; got != want {
		t.Errorf("%s, want %s", got, want)
	}
	limits := []Limit{{Policy: []byte("lax"), Key: []byte("k"), Cost: 1}, {Policy: []byte("api"), Key: []byte("vip"), Cost: 1}}
	if d, _, _ := n.Enforce(limits); !d.Allowed {
		t.Errorf("beside a limit that fails open: %+v", d)
	}
	n.Asker.Store = losing{}
	if d, _, _ := n.Enforce(limits); !d.Allowed {
		t.Errorf("after a lost reply: %+v", d)
	}
}
