package session

import (
	"bufio"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/resp"
)

// verdictOf sends a check, and returns the reason of each limit followed by the modes if there are any, or else the error.
func verdictOf(t *testing.T, s *Session, line string) string {
	t.Helper()
	text, _ := send(s, line)
	reply, err := resp.Read(bufio.NewReader(strings.NewReader(text)))
	if err != nil {
		t.Fatalf("%s: %q: %v", line, text, err)
	}
	if reply.Kind == '-' {
		return reply.Text
	}
	if strings.HasPrefix(line, "LIMIT ") {
		return reply.Items[5].Text
	}
	var words []string
	for _, row := range reply.Items[min(len(reply.Items), 5)-1].Items {
		words = append(words, row.Items[6].Text)
	}
	for _, modes := range reply.Items[min(len(reply.Items), 5):] {
		for _, mode := range modes.Items {
			words = append(words, "mode="+mode.Text)
		}
	}
	return strings.Join(words, " ")
}

// runSteps runs lines of the form "command → verdict". Any other line must not fail.
func runSteps(t *testing.T, s *Session, steps ...string) {
	t.Helper()
	for _, step := range steps {
		line, want, isCheck := strings.Cut(step, " → ")
		if !isCheck {
			if got, _ := send(s, line); got[0] == '-' {
				t.Fatalf("%s: %q", line, got)
			}
			continue
		}
		got := verdictOf(t, s, line)
		if got != want && !(strings.HasPrefix(want, "ERR") && strings.HasPrefix(got, want)) {
			t.Errorf("%.100s: %q, want %q", line, got, want)
		}
	}
}

func TestUnlessBlockedAppliesOnlyBlocks(t *testing.T) {
	for _, policyWords := range []string{"2 1/d", "sliding-log 2 1d", "calendar-window 2 month HISTORY 2", "2 1/d BAN 3 1h 1h"} {
		for _, form := range []string{"LIMIT", "LIMITALL", "CHECK"} {
			t.Run(form+" "+policyWords, func(t *testing.T) {
				address := "address"
				if form == "CHECK" {
					address = "blocked"
				}
				blocked := form + " p alice 1 UNLESSBLOCKED 10.1.2.3 → " + address
				runSteps(t, deciding(t),
					"POLICY SET p "+policyWords,
					form+" p early 1 UNLESSBLOCKED 10.1.2.3 → ok",
					"OVERRIDE SET p 10.0.0.0/8 BLOCK", "OVERRIDE SET p 10.9.0.0/16 OPEN",
					"OVERRIDE SET p 2001:db8::7 BLOCK", "OVERRIDE SET p 192.0.2.0/24 x10", "OVERRIDE SET p vip OPEN", "OVERRIDE SET p big x2",
					blocked, blocked, blocked, blocked, // they neither charge nor ban the key
					form+" p alice 1 UNLESSBLOCKED ::ffff:10.1.2.3 → "+address,
					form+" p 2001:db8::/64 1 UNLESSBLOCKED 2001:db8::7 → "+address,
					form+" p 2001:db8::/64 1 UNLESSBLOCKED 2001:db8::8 → ok",
					form+" p alice 1 UNLESSBLOCKED 10.9.0.1 → ok", // the longest prefix lifts the block, and exempts nobody
					form+" p alice 1 UNLESSBLOCKED 192.0.2.1 → ok",
					form+" p alice 1 UNLESSBLOCKED 192.0.2.1 → quota",
					form+" p vip 1 UNLESSBLOCKED 10.1.2.3 → "+address,
					form+" p vip 1 UNLESSBLOCKED 192.0.2.1 → exempt",
					form+" p 10.9.0.1 1 UNLESSBLOCKED 10.1.2.3 → "+address,
					form+" p 10.1.2.3 1 UNLESSBLOCKED 10.9.0.1 → blocked",
					form+" p 10.1.2.4 1 UNLESSBLOCKED 10.1.2.3 → blocked",
					form+" p big 4 UNLESSBLOCKED 10.1.2.3 → "+address,
					form+" p big 4 UNLESSBLOCKED 192.0.2.1 → ok",
					form+" p "+strings.Repeat("k", 5000)+" 1 UNLESSBLOCKED 10.1.2.3 → "+address,
					form+" p "+strings.Repeat("k", 5000)+" 1 UNLESSBLOCKED 192.0.2.1 → ERR invalid key",
					form+" p bob 1 ID a TTL 1m MAXWAIT 1s UNLESSBLOCKED 10.1.2.3 → "+address,
					form+" p bob 1 ID a TTL 1m MAXWAIT 1s UNLESSBLOCKED 192.0.2.1 → ok",
					form+" p bob 1 ID a UNLESSBLOCKED 10.1.2.3 → "+address,
					form+" p bob 1 ID a UNLESSBLOCKED 192.0.2.1 → repeat",
					form+" token-bucket:5:1/s bob 1 UNLESSBLOCKED 10.1.2.3 → ok",
					form+" p bob 1 UNLESSBLOCKED nowhere → ERR invalid address 'nowhere'",
					form+" p bob 1 UNLESSBLOCKED ::1 UNLESSBLOCKED ::1 → ERR",
				)
			})
		}
	}
}

func TestUnlessBlockedWithOtherFeatures(t *testing.T) {
	const blocked = " UNLESSBLOCKED 10.1.2.3"
	s := deciding(t)
	runSteps(t, s,
		"POLICY SET trial 2 1/d SHADOW", "POLICY SET plan 2 1/d TIER pro 9 1/d", "POLICY SET other 1 1/d",
		"OVERRIDE SET trial 10.0.0.0/8 BLOCK", "OVERRIDE SET plan 10.1.0.0/16 x10", "OVERRIDE SET plan 10.0.0.0/8 BLOCK FOR 1h", "OVERRIDE SET jobs 10.1.2.3 BLOCK",
		"OVERRIDE SET plan vip OPEN", "OVERRIDE SET plan bad BLOCK FOR 2h", "OVERRIDE SET plan 192.0.2.1 OPEN",
		"CHECK trial a 1"+blocked+" → shadow",
		"CHECK other a 1 plan@pro a 1 trial a 1 jobs a 1 ID x"+blocked+" → ok blocked shadow blocked",
		"CHECK other a 1 plan@pro a 9 jobs a 1 ID y UNLESSBLOCKED ::1 → ok ok ok",
		"LIMIT plan b SHADOW"+blocked+" → shadow",
		"LIMIT plan b PEEK"+blocked+" → address",
		"LIMIT plan b FROM 192.0.2.1"+blocked+" → address",
		"LIMIT plan b FROM 192.0.2.1 UNLESSBLOCKED ::1 → exempt",
		"LIMIT plan vip FORCE"+blocked+" → exempt",
		"LIMIT plan b UNLESSBLOCKED → ERR UNLESSBLOCKED must be followed by an address",
	)
	for key, wait := range map[string]string{"b": ":3600000\r\n", "bad": ":7200000\r\n"} {
		if got, _ := send(s, "LIMIT plan "+key+blocked); !strings.Contains(got, wait) {
			t.Errorf("%s must wait for the end of its own block, or else of the address's: %q", key, got)
		}
	}
}

func TestABanOfTheKeyComesBeforeABlockOfTheAddress(t *testing.T) {
	const blocked = " UNLESSBLOCKED 10.1.2.3"
	runSteps(t, deciding(t),
		"POLICY SET p 1 1/d BAN 1 1h 1h", "OVERRIDE SET p 10.1.2.3 BLOCK",
		"LIMIT p k ID a → ok", "LIMIT p k → banned",
		"LIMIT p k"+blocked+" → banned", "LIMIT p k ID a"+blocked+" → banned", "LIMITALL p k 1 ID a p j 1"+blocked+" → banned address",
		"OVERRIDE SET p k OPEN", "LIMIT p k"+blocked+" → address",
	)
}

func TestABlockedAddressIsDeniedWithFullMemory(t *testing.T) {
	s := deciding(t)
	s.server.Asker.Mode = policy.FailOpen
	runSteps(t, s, "OVERRIDE SET api 10.1.2.3 BLOCK", "SET ballast "+strings.Repeat("x", 2<<20))
	s.server.Asker.State.SetMaxMemory(1 << 20)
	fresh := strings.Repeat("n", 100)
	for _, id := range []string{"", " ID x"} {
		check := "CHECK ttl " + fresh + " 1 api " + fresh + " 1" + id
		runSteps(t, s, check+" UNLESSBLOCKED 10.1.2.3 → ok blocked", check+" UNLESSBLOCKED ::1 WITH MODES → open open mode=open mode=open")
	}
}

func TestWithModes(t *testing.T) {
	s := deciding(t)
	s.server.Asker.Mode = policy.FailLocal
	runSteps(t, s,
		"POLICY SET login 1 1/d FAIL closed TIER pro 9 1/d", "POLICY SET trial 9 1/d FAIL local SHADOW", "POLICY SET bill 9 1/d FAIL error",
		"POLICY SET credit calendar-window 9 lifetime",
		"CHECK login@pro a 1 trial a 1 bill a 1 api a 1 token-bucket:5:1/s a 1 credit a 1 WITH MODES → ok ok ok ok ok ok mode=closed mode=open mode=error mode=local mode=local mode=closed",
		"POLICY SET login 1 1/d FAIL open",
		"CHECK login b 2 ID x with modes UNLESSBLOCKED ::1 → quota mode=open",
		"CHECK login b 1 UNLESSBLOCKED ::1 WITH MODES → ok mode=open",
		"CHECK login c 1 WITH NODES → ERR syntax error",
		"CHECK login c 1 WITH MODES WITH MODES → ERR syntax error",
	)
	plain, _ := send(s, "CHECK api c 1")
	withModes, _ := send(s, "CHECK api d 1 WITH MODES")
	if want := "*6" + strings.TrimPrefix(plain, "*5") + "*1\r\n+local\r\n"; withModes != want {
		t.Errorf("%q, want %q", withModes, want)
	}
}

func TestPoliciesAndKeysMayBeNamedLikeTheOptions(t *testing.T) {
	runSteps(t, deciding(t),
		"POLICY SET WITH 99 1/d", "POLICY SET UNLESSBLOCKED 99 1/d", "OVERRIDE SET UNLESSBLOCKED 10.1.2.3 BLOCK",
		"CHECK WITH MODES 1 → ok",
		"CHECK api a 0 WITH MODES 1 UNLESSBLOCKED ::1 1 → ok ok ok",
		"CHECK WITH MODES 1 UNLESSBLOCKED UNLESSBLOCKED 1 WITH MODES UNLESSBLOCKED 10.1.2.3 → ok blocked mode=error mode=error",
		"CHECK WITH a 1 ID UNLESSBLOCKED WITH MODES → ok mode=error",
		"LIMITALL api a 0 UNLESSBLOCKED ::1 1 WITH UNLESSBLOCKED 1 → ok ok ok",
		"LIMITALL api a 0 UNLESSBLOCKED a 1 ID UNLESSBLOCKED UNLESSBLOCKED 10.1.2.3 → ok address",
		"LIMIT UNLESSBLOCKED UNLESSBLOCKED ID UNLESSBLOCKED UNLESSBLOCKED 10.1.2.3 → address",
	)
}

func TestALoanSaysWhetherItsPolicyHasABlockedAddress(t *testing.T) {
	s := deciding(t)
	runSteps(t, s, "POLICY SET p 1000 1000/s")
	for _, step := range []struct {
		command string
		isFree  bool
	}{
		{"OVERRIDE SET p alice BLOCK", true},
		{"OVERRIDE SET p 10.0.0.0/8 OPEN", true},
		{"OVERRIDE SET p 10.0.0.0/8 BLOCK FOR 1h", false},
		{"OVERRIDE DEL p 10.0.0.0/8 BLOCK", true},
		{"OVERRIDE SET p ::1 BLOCK", false},
		{"OVERRIDE SET p ::1 BLOCK NOTE again", false},
		{"OVERRIDE SET p ::1 5 1/s", false},
		{"OVERRIDE DEL p ::1 BLOCK", true},
		{"OVERRIDE SET p ::2 BLOCK", false},
		{"OVERRIDE DEL p ::2 BLOCK", true},
	} {
		runSteps(t, s, step.command)
		if got, _ := send(s, "BORROW p k - 0 UNLESSBLOCKED *"); !strings.HasPrefix(got, "*8") || strings.HasSuffix(got, ":100\r\n:0\r\n") != step.isFree {
			t.Errorf("after %s: %q, want no blocked address: %t", step.command, got, step.isFree)
		}
	}
}
