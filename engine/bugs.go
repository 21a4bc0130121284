package engine

// seededBug is a deliberately injected bug that the whole-system test must detect. Seeded bugs exist only in builds
// with the stintbugs tag.
type seededBug string

const (
	bugNoCancel    seededBug = "nocancel"    // cancelling an unknown request ID stores no receipt
	bugEvictBilled seededBug = "evictbilled" // unsettled receipts are evicted by age, even under a billed policy
	bugNoKnownKeys seededBug = "noroom"      // at the memory limit, a key with a usage history but no counter is rejected as new
	bugNoGap       seededBug = "nogap"       // gaps are not stored
)
