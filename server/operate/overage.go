package operate

// Grants pay only for overage, so what a key has left need not be its limit less its usage.

// paysOverage reports whether a reply of INSPECT shows that. Servers before 0.6 add grants to the limit and know no more.
func paysOverage(f fields) bool {
	return f.number("granted") > 0 && (f.number("overage") > 0 || f.number("used")+f.number("remaining") > f.number("limit"))
}

// usedAboveAllowance is the usage that a former, higher allowance has covered. It takes nothing from grants.
func usedAboveAllowance(used, overage, allowance int64) int64 { return max(0, used-overage-allowance) }

// chargedUnder returns the usage in a reply of INSPECT that counts against a limit, which includes the key's grants.
func chargedUnder(f fields, limit int64) int64 {
	used := f.number("used")
	if !paysOverage(f) {
		return used
	}
	return used - usedAboveAllowance(used, f.number("overage"), max(0, limit-f.number("granted")))
}

// charged is the usage that counts against the limit of the question.
func (q *question) charged() int64 {
	if q.recounted {
		return q.held.number("used")
	}
	return chargedUnder(q.held, q.spec.limit())
}

// allowance is what the key's tier and overrides give it in each period.
func (k *look) allowance() int64 { return k.spec.limit() - k.Granted }

// carriedOver is how many units of the limit last into the next period.
func (k *look) carriedOver() int64 {
	if k.Kept == nil {
		return 0
	}
	return min(max(0, *k.Kept), k.Granted)
}

// isPrepaid reports whether only a grant gives the key more units.
func (k *look) isPrepaid() bool {
	return k.spec.lifetime() || (k.spec.algorithm == "calendar-window" && k.allowance() == 0)
}

// hasBalance reports whether a request within the key's limit can be denied without a wait.
func (k *look) hasBalance() bool { return k.isPrepaid() || k.Kept != nil }

// grantedText is the key's grants in words.
func (k *look) grantedText() string {
	if k.Kept != nil && *k.Kept >= 0 {
		return number(k.Granted) + " granted"
	}
	return number(k.Granted) + " granted" + k.spec.grantPeriod()
}

func (k *look) explainGrants(say func(string, ...any)) {
	if k.Granted > 0 && !k.spec.lifetime() {
		say("Its limit includes %s.", k.grantedText())
	}
	switch {
	case k.Kept == nil:
	case *k.Kept > 0:
		say("It has %s left of its kept units, which last until they are spent.", number(*k.Kept))
	case *k.Kept == 0:
		say("It has no kept units left.")
	default:
		say("Its kept units are at %s, because more were taken back than it had. The next kept grant pays for that first.", number(*k.Kept))
	}
}
