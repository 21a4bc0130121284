package command

import (
	"testing"
)

// A customer with 60,000 of 100,000 used meets the routine actions of support and billing.
func TestRoutineActionsLeaveAPlanAlone(t *testing.T) {
	for _, plan := range []struct{ define, check, change string }{
		{"POLICY SET b calendar-window 100 month TIER pro 100000", "LIMIT b@pro acme 0", "OVERRIDE DEL b acme KEEPDAY KEEPBLOCK"},
		{"OVERRIDE SET b acme 100000 month", "LIMIT b acme 0", "OVERRIDE SET b acme 100000 month KEEPBLOCK"},
	} {
		billingSteps(t, [][2]string{
			{plan.define, "OK"},
			{plan.check[:len(plan.check)-1] + "60000", ":100000 :40000 "},
			{"OVERRIDE SET b acme BLOCK NOTE fraud", "OK"},
			{plan.change, ""},
			{plan.check, "blocked"},
			{"OVERRIDE DEL b acme BLOCK", ":1"},
			{"OVERRIDE DEL b acme BLOCK", ":0"},
			{plan.check, ":100000 :40000 "},
			{"OVERRIDE SET b acme x10 FOR 12h", "OK"},
			{"OVERRIDE SET b acme x10 FOR 12h", "OK"},
			{"GRANT b acme 5000 ID order-7", ":1"},
			{"GRANT b acme 5000 ID order-7", ":0"},
			{"USAGE b acme", ":60000 :1005000 :945000 "},
			{"INSPECT b:acme", "granted :5000 applies 1005000 month"},
			{"OVERRIDE DEL b acme TOP", ":1"},
			{"USAGE b acme", ":60000 :105000 :45000 "},
			{plan.check, ":105000 :45000 "},
		})
	}
}

func TestLayersAreShown(t *testing.T) {
	billingSteps(t, [][2]string{
		{"POLICY SET b calendar-window 100 month TIER pro 1000", "OK"},
		{"POLICY GET b", "tiers TIER pro 1000 "},
		{"POLICY GET b", "spec calendar-window 100 month]"},
		{"LIMIT b@pro k", "ok"},
		{"OVERRIDE SET b k +5 NOTE contract", "OK"},
		{"OVERRIDE SET b k BLOCK FOR 1h NOTE KEEPBLOCK", "OK"},
		{"OVERRIDE SET b k +6 IF BLOCK", "OK"},
		{"OVERRIDE GET b k", "layers [[override BLOCK override_ms :3600000 note KEEPBLOCK] [override +11 override_ms :-1 note contract]]"},
		{"INSPECT b:k", "1011 month tier pro"},
		{"EXISTS b@pro:k", ":0"},
		{"OVERRIDE SET b n OPEN NOTE IF KEEPBLOCK", "OK"},
		{"OVERRIDE GET b n", "note IF"},
		{"OVERRIDE SET b n OPEN NOTE NOTE IF BLOCK", "CONFLICT"},
	})
}

func TestRaisesOfAddressesApplyToTheirNetworks(t *testing.T) {
	for _, tiers := range []string{"", " TIER pro"} {
		billingSteps(t, [][2]string{
			{"POLICY SET b calendar-window 100 month" + tiers, "OK"},
			{"OVERRIDE SET b 10.0.0.0/8 1000 month", "OK"},
			{"OVERRIDE SET b 10.1.0.0/16 +5", "OK"},
			{"OVERRIDE SET b 10.1.2.3 x2", "OK"},
			{"OVERRIDE SET b ip=10.1.2.4 x3", "OK"},
			{"LIMIT b 10.1.2.3", ":2010 "},
			{"LIMIT b ip=10.1.2.4", ":3015 "},
			{"OVERRIDE SET b 192.0.2.0/24 BLOCK", "OK"},
			{"OVERRIDE SET b 192.0.2.1 x2", ""},
			{"LIMIT b 192.0.2.1", "blocked"},
		})
	}
}

func TestBadPlansAreRejected(t *testing.T) {
	billingSteps(t, [][2]string{
		{"POLICY SET api 10 1/s", "OK"},
		{"POLICY SET credit calendar-window 0 lifetime", "OK"},
		{"GRANT b k 5 ID a", ":1"},
		{"GRANT b k 5", "-ERR GRANT must end with ID"},
		{"GRANT b k 5 ID", "-ERR GRANT must end with ID"},
		{"GRANT b k 6 ID a", "-ERR this ID was used for a grant of another amount"},
		{"GRANT b k 5 ID a KEEP", "-ERR this ID was used for a grant of another amount"},
		{"GRANT b k 5 KEEP", "-ERR GRANT must end with ID"},
		{"GRANT b k 5 ID b KEPT", "-ERR GRANT must end with ID"},
		{"GRANT b k 5 ID b KEEP KEEP", "-ERR GRANT must end with ID"},
		{"GRANT b k 9007199254740991 ID b KEEP", "-ERR the limit of the key with its grants would exceed"},
		{"GRANT b owes -9007199254740991 ID a keep", ":1"},
		{"GRANT b owes -1 ID b KEEP", "-ERR the kept units of the key would fall below"},
		{"GRANT b k 0 ID b", "-ERR invalid units '0'"},
		{"GRANT b k 1.5 ID b", "-ERR invalid units '1.5'"},
		{"GRANT b k 9007199254740991 ID b", "-ERR the limit of the key with its grants would exceed"},
		{"GRANT api k 5 ID b", "-ERR policy 'api' is a token-bucket, and only a calendar-window has grants"},
		{"GRANT b 10.0.0.0/8 5 ID b", "-ERR '10.0.0.0/8' is a network"},
		{"POLICY SET b calendar-window 0 lifetime", "-ERR policy 'b' renews"},
		{"GRANT nope k 5 ID b", "-ERR unknown policy 'nope'"},
		{"GRANT calendar-window:5:day k 5 ID b", "-ERR only a policy has grants"},
		{"GRANT b@pro k 5 ID b", "-ERR 'b@pro' names a tier"},
		{"OVERRIDE SET b@pro k BLOCK", "-ERR 'b@pro' names a tier"},
		{"OVERRIDE SET b k x0", "-ERR invalid raise 'x0'"},
		{"OVERRIDE SET b k x9007199254740991", "-ERR the raised limit would be higher"},
		{"OVERRIDE SET b k 5 lifetime", "-ERR only a policy with the period lifetime"},
		{"OVERRIDE DEL b k BLOCK KEEPBLOCK", "-ERR BLOCK ends all blocks"},
		{"OVERRIDE SET credit k 5 month", "-ERR the policy is a lifetime quota"},
		{"POLICY SET credit calendar-window 5 month", "-ERR policy 'credit' is a lifetime quota"},
		{"LIMIT calendar-window:5:lifetime k", "-ERR a lifetime quota cannot be an inline limit"},
		{"LIMIT nope@pro k", "-ERR unknown policy 'nope'"},
		{"LIMIT b k 0", ":105 :105 "},
		{"GRANT b k -9 ID b", ":1"},
		{"LIMIT b k 0", ":100 :100 "},
		{"USAGE credit k", ":-1 :0 :0 "},
		{"USAGESCAN credit 0 PERIOD 2030", "-ERR the policy is a lifetime quota"},
	})
}

func TestInspectShowsTheBillingDayOverACoveredDailyLimit(t *testing.T) {
	for _, top := range []string{"OPEN", "BLOCK"} {
		billingSteps(t, [][2]string{
			{"POLICY SET b calendar-window 100 month DAY 15", "OK"},
			{"OVERRIDE SET b k 10 day", "OK"},
			{"LIMIT b k", ":10 :9 "},
			{"OVERRIDE SET b k " + top + " FOR 1h", "OK"},
			{"INSPECT b:k", " day :15"},
		})
	}
}

func TestATierInACountersNameIsAnError(t *testing.T) {
	const useCounter = "contains a tier, but all tiers share one counter: use 'b:k:1'"
	billingSteps(t, [][2]string{
		{"POLICY SET b calendar-window 10000 month HISTORY 1 TIER pro 20000", "OK"},
		{"LIMIT b@pro k:1 5000 ID a", "ok"},
		{"SETTLE b@pro:k:1 a 10", useCounter},
		{"SETTLE b@pro:k:1 a 0", useCounter},
		{"SETTLE b@misspelt:k:1 a 10", useCounter},
		{"REFUND b@pro:k:1 10", useCounter},
		{"RENEW b@pro:k:1 a 1m", useCounter},
		{"RELEASE b@pro:k:1 a", useCounter},
		{"SETTLE b@pro:k:1 a 10 b:k:1 a 10", useCounter},
		{"LIMIT b k:1 0", ":9990"},
		{"SETTLE other@pro:k a 10", ":0"},
		{"SETTLE b:k@pro a 10", ":0"},
		{"RELEASE b@pro a", ":0"},
		{"THROTTLE b@example.com:k 10 1/h 5 ID c", ":5"},
		{"SETTLE b@example.com:k c 1", ":1"},
		{"REFUND b@example.com:k 1", ":10"},
	})
}
