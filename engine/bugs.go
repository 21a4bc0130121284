package engine

// seededBug is a deliberate fault, which the whole-system test must find. Only a program built with the tag stintbugs
// can have one.
type seededBug string

const (
	bugNoCancel    seededBug = "nocancel"    // the cancel of an unknown ID leaves nothing behind
	bugEvictBilled seededBug = "evictbilled" // open receipts are evicted by age, with a history or without
	bugNoKnownKeys seededBug = "noroom"      // a key with a history is new once its counter has expired
	bugNoGap       seededBug = "nogap"       // gaps are not stored
)
