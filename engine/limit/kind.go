package limit

// Kind says what a value is: which algorithm decides on it. The numbers, up to
// MaxKind, are stored in files: never renumber.
type Kind uint8

const (
	None        Kind = 0 // no value: as new
	KindBucket  Kind = 1 // token bucket (THROTTLE, CL.THROTTLE)
	KindLeak    Kind = 2 // leaky bucket (LEAK)
	KindFixed   Kind = 3 // fixed window
	KindSliding Kind = 4 // sliding window of two counters
	KindLog     Kind = 5 // sliding log
	KindLeases  Kind = 6 // leases of a concurrency limit (ACQUIRE)
	KindNumber  Kind = 7 // whole number, which INCR counts: a string of Redis
	KindData    Kind = 8 // any other value of Redis, see engine/data

	KindCalendar Kind = 9  // calendar window
	KindLoans    Kind = 10 // token bucket that has lent tokens (BORROW)
	KindReceipt  Kind = 11 // what a request with an ID has taken; only in hidden databases of package engine
	KindLedger   Kind = 12 // usage of past periods; likewise
	KindLayers   Kind = 13 // the overrides of a key that has several, or a raise; likewise
	KindGrants   Kind = 14 // units that were added to a calendar quota; likewise

	// kindOverage stands for KindCalendar in the stored form of a value that has its overage. No Value has this kind.
	kindOverage Kind = 15

	MaxKind = 127
)

// Level is the format level from which on there are values of the kind (see
// engine.FormatLevel). Programs that know only a lower one cannot read them.
func (k Kind) Level() int {
	switch {
	case k <= lastNarrowKind:
		return 1
	case k == KindCalendar:
		return 3
	case k == KindLoans:
		return 7
	case k == KindReceipt, k == KindLedger:
		return 10
	case k == KindLayers, k == KindGrants:
		return plansLevel
	}
	return 2
}

// Those of package policy.
const (
	plansLevel   = 11
	overageLevel = 13
)

// allowsZeroLimit reports whether values of the kind can hold the limit of a calendar quota.
func (k Kind) allowsZeroLimit() bool { return k == KindCalendar || k == KindReceipt }

// Algorithm is the kind of the policies that decide on values of this kind.
func (k Kind) Algorithm() Kind {
	if k == KindLoans {
		return KindBucket
	}
	return k
}

// isKnown says whether this program has the kind.
func (k Kind) isKnown() bool {
	return k > None && (k <= KindSliding || k == KindNumber || k == KindCalendar || k == KindReceipt || (k <= MaxKind && k.HasObject()))
}

// String is the kind's name as the command TYPE replies it.
func (k Kind) String() string {
	switch k {
	case None:
		return "none"
	case KindBucket:
		return "bucket"
	case KindLeak:
		return "leak"
	case KindFixed:
		return "fixed"
	case KindSliding:
		return "sliding"
	case KindNumber:
		return "string"
	case KindCalendar:
		return "calendar"
	case KindReceipt:
		return "receipt"
	}
	if k <= MaxKind && k.HasObject() {
		return objectKinds[k].name
	}
	return "unknown"
}
