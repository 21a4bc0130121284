package share

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

// callerOf reads a key under the policy p, which an address of UNLESSBLOCKED may follow.
func callerOf(text string) Caller {
	key, address, _ := strings.Cut(text, " ")
	n, _ := policy.ParseNetwork([]byte(address))
	return Caller{Key: []byte("p:" + key), UnlessBlocked: n}
}

func verdictOn(d *Denials, c Caller) string {
	switch found, ok := d.Find(1, c); {
	case !ok:
		return "passes"
	case found.ByAddress:
		return reasonAddress
	default:
		return found.Reason.String()
	}
}

func TestKeysAndAddressesAreRememberedApart(t *testing.T) {
	// "caller ← reason" is a reply, and "caller → verdict" a check in an outage.
	for name, steps := range map[string][]string{
		"a key":         {"k ::1 ← blocked", "k → blocked", "k ::2 → blocked", "j ::1 → passes"},
		"an address":    {"k ::1 ← address", "k → passes", "j ::1 → address", "::1 → blocked", "j ::2 → passes", "j ::1 ← ok", "::1 → passes"},
		"both":          {"j ::1 ← address", "k ::1 ← banned", "k ::1 → banned", "k → banned", "j ::1 → address"},
		"blocked anew":  {"k ::1 ← blocked", "k ::1 ← ok", "k → passes", "k ::1 ← blocked", "k → blocked"},
		"an older node": {"::1 ← blocked", "k ::1 → address", "k ::1 ← ok", "k ::1 → passes", "::1 → blocked", "::1 ← ok", "::1 → passes"},
		"a /64":         {"1::/64 1::1 ← blocked", "k 1::2 → address", "k 2::2 → passes", "k 1::3 ← ok", "k 1::3 → passes"},
	} {
		var d Denials
		for _, step := range steps {
			if who, reason, isReply := strings.Cut(step, " ← "); isReply {
				d.Note(1, callerOf(who), reason, 5, 1000)
				continue
			}
			who, want, _ := strings.Cut(step, " → ")
			if got := verdictOn(&d, callerOf(who)); got != want {
				t.Errorf("%s: %s, but it is %s", name, step, got)
			}
		}
	}
}

func TestAFloodOfAddressesEvictsNoKey(t *testing.T) {
	var d Denials
	const victims = 100
	victim := func(i int) Caller { return callerOf(strings.Repeat("v", 1+i)) }
	for i := range victims {
		d.Note(1, victim(i), "blocked", 5, -1)
	}
	for i := range 2 * maxDenials {
		address := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}), 32)
		d.Note(1, Caller{Key: []byte("p:bad"), UnlessBlocked: address}, "blocked", 5, -1)
		d.Note(1, Caller{Key: []byte("p:any"), UnlessBlocked: address}, reasonAddress, 5, -1)
		d.Note(1, Caller{Key: []byte("p:any"), From: address}, "blocked", 5, -1)
		d.Note(1, Caller{Key: policy.AppendNetwork([]byte("p:"), address)}, "blocked", 5, -1)
	}
	for i := range victims {
		if got := verdictOn(&d, victim(i)); got != "blocked" {
			t.Fatalf("key %d %s", i, got)
		}
	}
	if got, want := d.count.Load(), int32(victims+1+2*maxDenials); got != want {
		t.Errorf("%d entries, want %d", got, want)
	}
}
