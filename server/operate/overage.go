package operate

// Grants pay only for overage, so what a key has left need not be its limit less its usage.

// grantsCoverOnlyOverage reports whether a reply of INSPECT shows that. Servers before 0.6 add grants to the limit and know no more.
func grantsCoverOnlyOverage(f fields) bool {
	return f.number("granted") > 0 && (f.number("overage") > 0 || f.number("used")+f.number("remaining") > f.number("limit"))
}

// usedAboveAllowance is the usage that a former, higher allowance has covered. It takes nothing from grants.
func usedAboveAllowance(used, overage, allowance int64) int64 { return max(0, used-overage-allowance) }

// usageAgainstLimit returns the usage in a reply of INSPECT that counts against a limit, which includes the key's grants.
func usageAgainstLimit(f fields, limit int64) int64 {
	used := f.number("used")
	if !grantsCoverOnlyOverage(f) {
		return used
	}
	return used - usedAboveAllowance(used, f.number("overage"), max(0, limit-f.number("granted")))
}

// chargedUnits is the usage that counts against the limit of the question.
func (q *forecaster) chargedUnits() int64 {
	if q.recounted {
		return q.state.number("used")
	}
	return usageAgainstLimit(q.state, q.spec.limit())
}

// allowance is what the key's tier and overrides give it in each period.
func (k *keyInspector) allowance() int64 { return k.spec.limit() - k.Granted }

// carriedOverUnits is how many units of the limit last into the next period.
func (k *keyInspector) carriedOverUnits() int64 {
	if k.Kept == nil {
		return 0
	}
	return min(max(0, *k.Kept), k.Granted)
}

// isPrepaid reports whether only a grant gives the key more units.
func (k *keyInspector) isPrepaid() bool {
	return k.spec.isLifetime() || (k.spec.algorithm == "calendar-window" && k.allowance() == 0)
}

// hasBalance reports whether a request within the key's limit can be denied without a wait.
func (k *keyInspector) hasBalance() bool { return k.isPrepaid() || k.Kept != nil }

// describeGranted is the key's grants in words.
func (k *keyInspector) describeGranted() string {
	if k.Kept != nil && *k.Kept >= 0 {
		return formatNumber(k.Granted) + " granted"
	}
	return formatNumber(k.Granted) + " granted" + k.spec.describeGrantPeriod()
}

func (k *keyInspector) explainGrants(say func(string, ...any)) {
	if k.Granted > 0 && !k.spec.isLifetime() {
		say("Its limit includes %s.", k.describeGranted())
	}
	switch {
	case k.Kept == nil:
	case *k.Kept > 0:
		say("It has %s left of its kept units, which last until they are spent.", formatNumber(*k.Kept))
	case *k.Kept == 0:
		say("It has no kept units left.")
	default:
		say("Its kept units are at %s, because more were taken back than it had. The next kept grant pays for that first.", formatNumber(*k.Kept))
	}
}
