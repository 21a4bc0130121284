package check

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

func TestEachTierFindsPoliciesAndNoKeys(t *testing.T) {
	for line, want := range map[string]string{
		"limit api@pro a@b":  "[api@pro]",
		"limit api a@b":      "[]",
		"limit @rule a":      "[]",
		"borrow api@ k id 1": "[api@]",
		"limitall api a@b 1 ID x@y api@pro api@pro 1":  "[api@pro]",
		"check a@x k 1 fixed-window:1:1s@ k 1 b@y k 1": "[a@x b@y]",
		"enforce open@7 together api@pro k 1 - - - -":  "[api@pro]",
		"get api@pro": "[]",
	} {
		args, got := bytes.Fields([]byte(line)), []string{}
		EachTier(string(args[0]), args, func(arg []byte) { got = append(got, string(arg)) })
		if fmt.Sprint(got) != want {
			t.Errorf("%s: %v, want %s", line, got, want)
		}
	}
}

func TestAnUnknownTierIsAProblemForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state, _ := engine.New(engine.Options{})
		var u UnknownTiers
		expect := func(when, want string) {
			t.Helper()
			if got := u.Describe(state); got != want {
				t.Errorf("%s: %q, want %q", when, got, want)
			}
		}
		expect("at first", "")
		u.Report([]byte("api"), []byte("a\r\nb"))
		name, flood := []byte("api"), []byte(strings.Repeat("x", 4000))
		if n := testing.AllocsPerRun(99, func() { flood[0]++; u.Report(name, flood) }); n > 0 || u.Count() != 101 {
			t.Errorf("a flood takes %v allocations a check, and counts %d of 101", n, u.Count())
		}
		expect("in a flood", "policy 'api' has no tier "+policy.Quote([]byte("a\r\nb")))
		time.Sleep(problemTTL + time.Second)
		expect("later", "")

		u.Report(name, []byte("pro"))
		expect("again", "policy 'api' has no tier 'pro'")
		p, _ := policy.Parse(name, bytes.Fields([]byte("1 1/s TIER pro 5")))
		tx := state.Begin(0)
		if err := tx.SetPolicy(p); err != nil {
			t.Fatal(err)
		}
		tx.End()
		expect("after the tier was added", "")
	})
}
