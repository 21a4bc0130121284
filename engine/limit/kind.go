package limit

// Kind is the type of a value, such as the algorithm of a counter. The numbers, up to MaxKind, are stored in files:
// never renumber.
type Kind uint8

const (
	None        Kind = 0 // no value: the key is unused
	KindBucket  Kind = 1 // token bucket (THROTTLE, CL.THROTTLE)
	KindLeak    Kind = 2 // leaky bucket (LEAK)
	KindFixed   Kind = 3 // fixed window
	KindSliding Kind = 4 // sliding window of two counters
	KindLog     Kind = 5 // sliding log
	KindLeases  Kind = 6 // leases of a concurrency limit (ACQUIRE)
	KindNumber  Kind = 7 // Redis string that holds an integer, as used by INCR
	KindData    Kind = 8 // any other Redis value; see engine/data

	KindCalendar Kind = 9  // calendar window
	KindLoans    Kind = 10 // token bucket that has lent tokens (BORROW)
	KindReceipt  Kind = 11 // units charged to a request with an ID; only in the engine's hidden databases
	KindLedger   Kind = 12 // usage history of past periods; only in hidden databases
	KindLayers   Kind = 13 // a key's overrides, if there are several or one is a relative raise; only in hidden databases
	KindGrants   Kind = 14 // units added to a calendar quota; only in hidden databases

	// kindOverage replaces KindCalendar in the encoding of a value that stores its overage explicitly. A decoded
	// Value never has this kind.
	kindOverage Kind = 15

	MaxKind = 127
)

// Level returns the format level that introduced the kind (see engine.FormatLevel). Releases with a lower level
// cannot read values of this kind.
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

// Copies of policy.PlansLevel and policy.OverageLevel.
const (
	plansLevel   = 11
	overageLevel = 13
)

// allowsZeroLimit reports whether a value of kind k may have a limit of 0. This applies to the kinds that can hold
// a calendar quota's limit.
func (k Kind) allowsZeroLimit() bool { return k == KindCalendar || k == KindReceipt }

// Algorithm returns the Kind of the policies that use values of kind k: KindBucket for KindLoans, and otherwise k.
func (k Kind) Algorithm() Kind {
	if k == KindLoans {
		return KindBucket
	}
	return k
}

// isKnown reports whether k is a built-in or registered kind.
func (k Kind) isKnown() bool {
	return k > None && (k <= KindSliding || k == KindNumber || k == KindCalendar || k == KindReceipt || (k <= MaxKind && k.HasObject()))
}

// String returns the name of the kind. The TYPE command reports this name, except for KindData.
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
