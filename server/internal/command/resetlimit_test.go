package command

import "testing"

func TestResetLimitForgetsUsageAndBan(t *testing.T) {
	for _, limit := range []string{"token-bucket 2 2/h", "leaky-bucket 2 2/h", "fixed-window 2 1h", "sliding-window 2 1h", "sliding-log 2 1h", "calendar-window 2 month"} {
		r := newRoom(t)
		r.pipe(t, "POLICY SET p "+limit+" BAN 2 1m 1h", "LIMIT p k 2", "LIMIT p other 2", "LIMIT p k 2", "LIMIT p k 2")
		r.expect(t, "LIMIT p k", "banned")
		r.expect(t, "RESETLIMIT p@pro k", "1")
		r.expect(t, "RESETLIMIT p k", "0")
		r.expect(t, "LIMIT p k 2", "1 2 0 ")
		r.expect(t, "LIMIT p other 2", "quota")

		// A reset also forgets the denials that count towards the next ban.
		r.pipe(t, "LIMIT p k 2", "RESETLIMIT p k", "LIMIT p k 2")
		r.expect(t, "LIMIT p k 2", "quota")
	}
}

func TestResetLimitSparesOverridesAndLeases(t *testing.T) {
	r := newRoom(t)
	r.pipe(t, "POLICY SET p sliding-log 2 1h", "OVERRIDE SET p k x5", "LIMIT p k 7", "OVERRIDE SET p k BLOCK FOR 1m")
	r.expect(t, "RESETLIMIT p k", "1")
	r.expect(t, "LIMIT p k", "blocked")
	r.now += 60e9
	r.expect(t, "LIMIT p k", "1 10 9 ")

	r.pipe(t, "POLICY SET jobs concurrency 1 1h BAN 1 1m 1h", "LIMIT jobs k 1 ID job", "LIMIT jobs k")
	r.expect(t, "LIMIT jobs k", "banned")
	r.expect(t, "RESETLIMIT jobs k", "1")
	r.expect(t, "RESETLIMIT jobs k", "0")
	r.expect(t, "LIMIT jobs k 1 PEEK", "quota")
	r.expect(t, "RELEASE jobs:k job", "1")
}

func TestResetLimitRejectsBilledQuotas(t *testing.T) {
	for _, setup := range [][]string{
		{"POLICY SET p calendar-window 10 month HISTORY 1"},
		{"POLICY SET p calendar-window 10 lifetime"},
		{"POLICY SET p calendar-window 10 month", "GRANT p other 5 ID order"},
		{"POLICY SET p calendar-window 10 month HISTORY 1", "POLICY SET p calendar-window 10 month"},
	} {
		r := newRoom(t)
		r.pipe(t, append(setup, "LIMIT p k 4")...)
		r.expect(t, "RESETLIMIT p k", "ERR the policy is a billed quota")
		r.expect(t, "LIMIT p k", "1 10 5 ")
	}
}

func TestASettlementFromBeforeAResetRefundsNothing(t *testing.T) {
	r := newRoom(t)
	r.pipe(t, "POLICY SET p fixed-window 10 1h", "LIMIT p k 6 ID before", "RESETLIMIT p k", "LIMIT p k 6", "SETTLE p:k before 0")
	r.expect(t, "LIMIT p k", "1 10 3 ")
}

func TestResetLimitNamesWhatItCannotReset(t *testing.T) {
	r := newRoom(t)
	r.pipe(t, "POLICY SET p fixed-window 10 1h", "LIMIT token-bucket:1:1/h k")
	r.expect(t, "RESETLIMIT token-bucket:1:1/h k", "1")
	r.expect(t, "RESETLIMIT typo k", "ERR unknown policy 'typo'")
	r.expect(t, "RESETLIMIT @login k", "ERR '@login' is a rule")
}
