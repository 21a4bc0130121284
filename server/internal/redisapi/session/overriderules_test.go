package session

import (
	"strings"
	"testing"
)

func TestAKeyThatIsAnAddressIsExemptOnlyForItsNetwork(t *testing.T) {
	for _, form := range []string{"LIMIT", "LIMITALL", "CHECK"} {
		from := func(key, address, want string) string {
			return form + " p " + key + " 3 UNLESSBLOCKED " + address + " → " + want
		}
		runSteps(t, deciding(t),
			"POLICY SET p 2 1/d",
			"OVERRIDE SET p 10.0.0.0/8 OPEN", "OVERRIDE SET p 10.1.0.0/16 1 1/d", "OVERRIDE SET p 10.6.0.0/16 BLOCK", "OVERRIDE SET p 10.6.6.6 OPEN",
			"OVERRIDE SET p 192.0.2.0/24 x100", "OVERRIDE SET p 198.51.100.1 OPEN", "OVERRIDE SET p ip=198.51.100.2 OPEN", "OVERRIDE SET p 2001:db8::/64 OPEN",

			from("10.0.0.1", "203.0.113.9", "quota"),
			from("ip=10.0.0.1", "203.0.113.9", "quota"),
			from("::ffff:10.0.0.1", "203.0.113.9", "quota"),
			from("10.0.0.0/8", "203.0.113.9", "quota"),
			from("192.0.2.1", "203.0.113.9", "quota"),
			from("198.51.100.1", "203.0.113.9", "quota"),
			from("ip=198.51.100.2", "203.0.113.9", "quota"),
			from("2001:db8::/64", "2001:db8:0:1::1", "quota"),

			from("10.0.0.1", "10.0.0.1", "exempt"),
			from("10.0.0.1", "10.2.0.1", "exempt"),
			from("10.1.0.1", "10.1.0.2", "quota"),
			from("192.0.2.1", "192.0.2.2", "ok"),
			from("198.51.100.1", "198.51.100.1", "exempt"),
			from("198.51.100.1", "64:ff9b::198.51.100.1", "exempt"),
			from("ip=198.51.100.2", "198.51.100.2", "exempt"),
			from("2001:db8::/64", "2001:db8::7", "exempt"),

			from("10.6.0.1", "203.0.113.9", "blocked"),
			from("10.6.6.6", "203.0.113.9", "quota"), // neither exempt nor blocked
		)
	}
	runSteps(t, deciding(t),
		"POLICY SET p 2 1/d", "OVERRIDE SET p 10.0.0.0/8 OPEN",
		"LIMIT p 10.0.0.1 → exempt",
		"LIMIT p 10.0.0.1 FORCE UNLESSBLOCKED 10.0.0.1 → exempt",
		"LIMIT p 10.0.0.1 FORCE UNLESSBLOCKED 203.0.113.9 → ok",
	)
}

func TestCheckDescribesTheLimitThatAKeyGetsFromItsSender(t *testing.T) {
	s := deciding(t)
	runSteps(t, s, "POLICY SET p fixed-window 2 1m", "OVERRIDE SET p 10.0.0.0/8 500 1h")
	for sender, want := range map[string]string{"10.0.0.2": "q=500;w=3600", "203.0.113.9": "q=2;w=60"} {
		if got, _ := send(s, "CHECK p 10.0.0.1 1 UNLESSBLOCKED "+sender); !strings.Contains(got, want) {
			t.Errorf("from %s: %q, want %s", sender, got, want)
		}
	}
}

func TestATemporaryOverrideCannotShortenTheWindow(t *testing.T) {
	const rejected = " → ERR a temporary override with the shorter window 1m would erase the key's count for 1d: give it the window 1d, as in '10 1d'"
	for _, algorithm := range []string{"fixed-window", "sliding-window", "sliding-log"} {
		runSteps(t, deciding(t),
			"POLICY SET day "+algorithm+" 100 1d TIER pro 500", "POLICY SET minute "+algorithm+" 100 1m",
			"OVERRIDE SET day k 10 1m FOR 5m"+rejected,
			"OVERRIDE SET day 10.0.0.0/8 10 1m FOR 5m"+rejected,
			"OVERRIDE SET day k 10 1d FOR 5m", "OVERRIDE SET day k 10 7d FOR 5m",
			"OVERRIDE SET day k BLOCK", "OVERRIDE SET day k 10 1m FOR 5m"+rejected,

			// The window that counts is that of the limit that returns.
			"OVERRIDE SET day small 20 1m", "OVERRIDE SET day small 10 1m FOR 5m",
			"OVERRIDE SET day free OPEN", "OVERRIDE SET day free 10 1m FOR 5m",
			"OVERRIDE SET day trial OPEN FOR 1h", "OVERRIDE SET day trial 10 1m FOR 5m"+rejected,
			"OVERRIDE SET day 192.0.2.0/24 20 1m", "OVERRIDE SET day 192.0.2.1 10 1m FOR 5m",
			"OVERRIDE SET minute big 5000 1d", "OVERRIDE SET minute big 10 1m FOR 5m"+rejected,
			"OVERRIDE SET minute trial 5000 1d FOR 1h", "OVERRIDE SET minute trial 10 1m FOR 5m"+rejected, "OVERRIDE SET minute trial 10 1m FOR 2h",
			"OVERRIDE SET minute 192.0.2.0/24 5000 1d", "OVERRIDE SET minute 192.0.2.1 10 1m FOR 5m"+rejected,

			// An override that is already stored still applies.
			"OVERRIDE SET minute k 10 1m FOR 5m", "POLICY SET minute "+algorithm+" 100 1d", "LIMIT minute k 11 → quota",
		)
	}
	runSteps(t, deciding(t),
		"POLICY SET quota calendar-window 100 month", "OVERRIDE SET quota k 10 day FOR 1h",
		"POLICY SET bucket 100 100/d", "OVERRIDE SET bucket k 10 10/m FOR 5m",
		"POLICY SET slots concurrency 100 1h", "OVERRIDE SET slots k 10 1m FOR 5m",
	)
}

func TestARaiseStaysWithinItsAlgorithmAndItsBlock(t *testing.T) {
	runSteps(t, deciding(t),
		"POLICY SET p fixed-window 100 1h", "OVERRIDE SET p k x100000", "OVERRIDE SET p 10.0.0.1 x2",
		"POLICY SET p sliding-log 100 1h",
		"LIMIT p k 1000001 → quota", "LIMIT p k 1000000 → ok",
		"OVERRIDE SET p 10.0.0.0/8 BLOCK", "LIMIT p 10.0.0.1 → blocked",
	)
}
