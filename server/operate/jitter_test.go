//go:build !race

package operate

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// limitFamilies holds limits of every algorithm: a policy's limit, another limit for an edit, a tier and an override.
var limitFamilies = [][4]string{
	{"token-bucket 20 6/m", "token-bucket 12 3/m", "40 12/m", "90 15/m"},
	{"leaky-bucket 10 6/m", "leaky-bucket 15 10/m", "30 12/m", "4 3/m"},
	{"fixed-window 10 1h", "fixed-window 14 10m", "30 1h", "5 2h"},
	{"sliding-window 10 1h", "sliding-window 14 10m", "30 1h", "5 2h"},
	{"sliding-log 10 1h", "sliding-log 14 10m", "30 1h", "5 2h"},
	{"concurrency 10 1h", "concurrency 14 10m", "30 1h", "5 2h"},
	{"calendar-window 10 month", "calendar-window 14 month TZ Asia/Tokyo DAY 15", "30 month", "5 day"},
	{"calendar-window 10 day TZ Europe/Berlin", "calendar-window 14 week", "30 day", "5 month"},
}

// TestReportHasNoJitter gives two servers the same history, one with JITTER and one without. Their reports must be
// equal, except for the waits that callers were really told.
func TestReportHasNoJitter(t *testing.T) {
	for seed := range uint64(jitterSeeds) {
		compareReportsWithJitter(t, seed)
	}
}

const jitterSeeds = 32

func compareReportsWithJitter(t *testing.T, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	plain, jittered := newNode(t), newNode(t)
	family := limitFamilies[seed%uint64(len(limitFamilies))]
	tiered, nowMs := random.IntN(2) == 0, int64(0)
	var history []string
	send := func(line, jitter string) { // some commands are invalid for the algorithm, and fail on both servers
		history = append(history, fmt.Sprint(nowMs, " ms: ", line))
		_, _ = plain.Do(t.Context(), strings.Fields(line))
		_, _ = jittered.Do(t.Context(), strings.Fields(line+jitter))
	}
	setPolicy := func() {
		line := "POLICY SET p " + pick(family[0], family[0], family[1]) + pick("", " SCALE 50", " SCALE 20") + pick("", "", " BAN 2 1h 5m")
		if tiered {
			line += " TIER pro " + family[2]
		}
		send(line, " JITTER 50")
	}
	setPolicy()
	for range 12 {
		switch random.IntN(12) {
		case 0:
			family = limitFamilies[random.IntN(len(limitFamilies))]
			setPolicy()
		case 1, 2:
			setPolicy()
		case 3, 4:
			send("OVERRIDE SET p k "+pick(family[3], family[3], "x2", "+4", "BLOCK", "OPEN", "DAY 20")+pick("", " FOR 20s", " FOR 10m"), "")
		case 5:
			send(pick("OVERRIDE DEL p k", "GRANT p k 3 ID a", "GRANT p k 3 ID b KEEP"), "")
		default:
			send(fmt.Sprint("LIMIT ", pick("p", "p", "p@pro"), " k ", pick("1", "3", "5", "10", "25 FORCE", "100 ATMOST")), "")
		}
		nowMs += random.Int64N(2) * random.Int64N(9000)
		plain.at(nowMs)
		jittered.at(nowMs)
		want, got := formatReport(plain.look("p:k")), formatReport(jittered.look("p:k"))
		if got != want {
			t.Errorf("seed %d, at %d ms, after\n%s\ngot  %s\nwant %s", seed, nowMs, strings.Join(history, "\n"), got, want)
			return
		}
	}
}

// formatReport returns a report as JSON, without the denial history and the random IDs of leases.
func formatReport(k *Key) string {
	k.Events = nil
	for i := range k.Holders {
		k.Holders[i] = Holder{UntilMs: k.Holders[i].UntilMs}
	}
	for i := range k.Actions {
		k.Actions[i].Command = "" // the command for a grant has a random ID
	}
	text, _ := json.Marshal(k)
	return string(text)
}

func TestMonthlyQuotaWithJitterRenewsOnTheFirst(t *testing.T) {
	n := newNode(t)
	n.do("POLICY SET p calendar-window 1 month JITTER 10")
	n.do("LIMIT p k")
	const february = 1_896_134_400_000
	for range 4 {
		if k := n.look("p:k"); k.UntilMs != february {
			t.Fatalf("denied until %d, want %d", k.UntilMs, february)
		}
	}
}
