package command

import "testing"

const softPlans = "POLICY SET b calendar-window 10 month HISTORY 2 TIER pro 100 SOFT TIER max 1000 TIER all UNLIMITED"

func TestASoftTierRunsIntoOverage(t *testing.T) {
	billingSteps(t, [][2]string{
		{softPlans, "OK"},
		{"LIMIT b k 10", "[:1 :10 :0 "},
		{"LIMIT b k", "quota"},
		{"LIMIT b@misspelt k", "quota"},
		{"LIMIT b@pro k 500 PEEK", "[:1 :100 :90 :0 "},
		{"LIMIT b@pro k 80", "[:1 :100 :10 :0 "},
		{"LIMIT b@pro k 15", "[:1 :100 :-5 :0 "},
		{"USAGE b k", ":105 :100 :-5 :0 :0 :5 "},
		{"LIMIT b@pro k 0", "[:1 :100 :-5 :0 "},
		{"LIMIT b@pro k 200 ATMOST", "[:200 :100 :-205 :0 "},
		{"LIMIT b@pro k 5 SHADOW", "ok"},
		{"LIMIT b@pro k 40 ID a", "[:1 :100 :-250 :0 "},
		{"LIMIT b@pro k 40 ID a", "repeat"},
		{"SETTLE b:k a 10", ":1"},
		{"REFUND b:k 20", ":100 :-200 "},
		{"LIMITALL b@pro k 7 b other 11", "[:0 "},
		{"LIMITALL b@pro k 7 b@max k 1000", "[:0 "},
		{"USAGE b@pro k", ":300 :100 :-200 :0 :0 :200 "},
		{"LIMITALL b@pro k 7 b other 1", "[:1 "},
		{"GRANT b k 50 ID order", ":1"},
		{"USAGE b k", ":307 :150 :-157 :0 :50 :207 "},
		{"INSPECT b:k", "tier pro cap soft"},
		{"USAGESCAN b 0 OVER 200", ":307 :150 :-157 "},
		{"LIMIT b k", "quota"},
	})
}

// The overage is on the invoice, so it does not also use up the allowance of the next plan.
func TestAnUpgradeFromASoftTierGivesTheWholeAllowance(t *testing.T) {
	billingSteps(t, [][2]string{
		{softPlans, "OK"},
		{"LIMIT b@pro k 1500", "[:1 :100 :-1400 "},
		{"LIMIT b@max k 1", "[:1 :1000 :899 "},
		{"USAGE b k", ":1501 :1000 :899 :0 :0 :1400 "},
		{"LIMIT b@max k 900", "[:0 :1000 :899 "},
		{"LIMIT b@max k 899", "[:1 :1000 :0 "},
		{"LIMIT b@max k", "quota"},
		{"LIMIT b@pro k 3", "ok"},
		{"USAGE b k", ":2403 :100 :-1403 :0 :0 :1403 "},
	})
}

func TestAnUnlimitedTierIsCounted(t *testing.T) {
	billingSteps(t, [][2]string{
		{softPlans, "OK"},
		{"GRANT b k 50 ID order KEEP", ":1"},
		{"LIMIT b@all k 991", "[:1 :9007199254740991 :9007199254740000 :0 "},
		{"OVERRIDE SET b k x10", "OK"},
		{"GRANT b k 5 ID more", ":1"},
		{"LIMIT b@all k 40000 ATMOST", "[:40000 :9007199254740991 :9007199254700000 :0 "},
		{"USAGE b k", ":40991 :9007199254740991 :9007199254700000 :0 :55 :0 :0 :50]"},
		{"INSPECT b:k", "tier all cap unlimited"},
		{"USAGESCAN b 0 OVER 1", ":100 []]"},
		{"LIMIT b k 55", "[:1 :155 :0 "},
		{"LIMIT b k", "quota"},
		{"POLICY SET trial calendar-window 3 lifetime TIER paid UNLIMITED", "OK"},
		{"LIMIT trial@paid k 50", "ok"},
		{"LIMIT trial k", "quota"},
	})
}

func TestOperatorsOverruleSoftAndUnlimitedTiers(t *testing.T) {
	for _, check := range []string{"LIMIT b@pro k ", "LIMIT b@all k "} {
		billingSteps(t, [][2]string{
			{softPlans + " BAN 2 1m 1h SCALE 50", "OK"},
			{check + "60", "ok"},
			{check + "60", "ok"},
			{"OVERRIDE SET b k BLOCK", "OK"},
			{check + "1", "blocked"},
			{"OVERRIDE DEL b k BLOCK", ":1"},
			{"OVERRIDE SET b k 300 month", "OK"},
			{check + "30", "[:1 :150 "},
			{check + "40", "reduced"},
			{check + "400", "banned"},
			{"OVERRIDE DEL b k", ":1"},
			{check + "1", "banned"},
			{"UNBAN b:k", ":1"},
			{"OVERRIDE SET b k +5", "OK"},
			{check + "400", "ok"},
		})
	}
}

func TestASoftTierNeedsItsHistory(t *testing.T) {
	billingSteps(t, [][2]string{
		{"POLICY SET b calendar-window 10 month TIER pro SOFT", "its excess would go unbilled"},
		{softPlans, "OK"},
		{"POLICY GET b", "tiers TIER all 9007199254740991 TIER max 1000 TIER pro 100 full_tiers TIER all UNLIMITED TIER max 1000 TIER pro 100 SOFT unit"},
		{"POLICY SET b calendar-window 10 month HISTORY 0", "its excess would go unbilled"},
		{"POLICY SET b fixed-window 10 1h", "the policy has tiers"},
		{"POLICY SET b calendar-window 20 month", "OK"},
		{"LIMIT b@pro k 101", "ok"},
		{"POLICY DEL b", ":1"},
		{softPlans, "OK"},
		{"USAGESCAN b 0", ":101 :100 :-1 "},
	})
}
