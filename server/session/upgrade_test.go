package session

import (
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/audit"
	"github.com/stint-dev/stint/server/internal/check"
)

// upgrading returns a session whose store records what an older leader would get.
func upgrading(t *testing.T) (*Session, *recorded) {
	s := deciding(t)
	a := &s.server.Asker
	s.server.Audit = audit.NewLog(nil, s.server.Commands, a.State)
	r := &recorded{Store: a.Store}
	a.Store, a.Partial, a.BeforePlans = r, true, func() bool { return true }
	return s, r
}

func TestNewFormsAskForTheUpgrade(t *testing.T) {
	s, r := upgrading(t)
	for _, line := range []string{
		"GRANT quota k 5 ID x", "POLICY SET api 2 1/s tier pro 5", "POLICY SET api 2 1/s TIERS none", "POLICY SET c calendar-window 0 Lifetime",
		"OVERRIDE SET api k x10 FOR 1h", "OVERRIDE SET api k +5", "OVERRIDE SET api k OPEN NOTE a keepblock",
		"OVERRIDE DEL api k BLOCK", "OVERRIDE DEL api k KEEPDAY TOP", "OVERRIDE DEL api k KEEPBLOCK",
	} {
		if got, _ := send(s, line); !strings.HasPrefix(got, "-ERR ") || !strings.Contains(got, "upgrade") {
			t.Errorf("%s: %q", line, got)
		}
	}
	if got, _ := send(s, "MULTI", "SET a 1", "GRANT quota k 5 ID x", "EXEC"); !strings.Contains(got, "upgrade") || !strings.Contains(got, "-EXECABORT") {
		t.Errorf("in a transaction: %q", got)
	}
	if len(r.batches) > 0 {
		t.Errorf("the leader has got %q", r.batches)
	}
	for _, line := range []string{"POLICY SET tier 2 1/s", "OVERRIDE SET api keepblock BLOCK NOTE keepblock", "OVERRIDE DEL api top KEEPDAY"} {
		if got, _ := send(s, line); got[0] == '-' {
			t.Errorf("%s: %q", line, got)
		}
	}
}

func TestKeepAndALimitOfZeroAskForTheUpgrade(t *testing.T) {
	s, _ := upgrading(t)
	s.server.Asker.BeforePlans = nil
	s.server.Asker.BeforeOverage = func() bool { return true }
	for line, refused := range map[string]bool{
		"GRANT quota k 5 ID x keep": true, "POLICY SET c calendar-window 0/month TIER pro 5": true, "OVERRIDE SET quota k 0 per day FOR 1h": true,
		"GRANT quota keep 5 ID keep": false, "GRANT quota k 5": false, "POLICY SET c calendar-window 0 lifetime": false,
		"OVERRIDE SET c k 0 lifetime": false, "OVERRIDE SET c 0 BLOCK": false, "POLICY SET d calendar-window 5 day HISTORY 0": false,
	} {
		if got, _ := send(s, line); strings.Contains(got, "upgrade them first") != refused {
			t.Errorf("%s: %q", line, got)
		}
	}
}

func TestAnOlderLeaderGetsNoTier(t *testing.T) {
	s, r := upgrading(t)
	send(s, "LIMIT api@pro a@b", "CHECK api@pro a@b 1 ttl@ k 1", "BORROW api@pro k id 1")
	send(s, "MULTI", "SET a@b 1", "LIMIT api@pro k", "EXEC")
	const want = "LIMIT api a@b; LIMITALL api a@b 1 ttl k 1; BORROW api k id 1"
	if len(r.batches) != 2 || r.batches[0] != want || !strings.Contains(r.batches[1], "SET a@b 1") || !strings.HasSuffix(r.batches[1], "LIMIT api k") {
		t.Errorf("the leader gets %q", r.batches)
	}
}

func TestATierDuringAnUpgradeIsNoProblemOfTheNode(t *testing.T) {
	s, _ := upgrading(t)
	a := &s.server.Asker
	a.UnknownTiers = new(check.UnknownTiers)
	send(s, "POLICY SET quota 2 1/s")
	send(s, "LIMIT quota@pro k")
	if problem, early := a.UnknownTiers.Describe(a.State), a.UnknownTiers.Early.Recent(); problem != "" || early == nil {
		t.Errorf("the problem is %q, and the log gets %v", problem, early)
	}
	a.BeforePlans = nil
	send(s, "LIMIT quota@pro k")
	if a.UnknownTiers.Describe(a.State) == "" {
		t.Error("it is no problem after the upgrade either")
	}
}
