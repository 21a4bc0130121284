package engine

import (
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// backing is the storage layer that a transaction reads from and writes to.
type backing interface {
	valueStore
	keyLocker
	decisionCounters
	policyTable
}

// valueStore reads and writes the values of keys. Each write must be to the last key looked up: see checkCursor.
type valueStore interface {
	// find reads the key's value as of the transaction's time into tx.v. A missing or expired key gives the zero
	// Value. decide marks the lookup as part of a decision, which may advance the keyspace's latest decision time.
	find(tx *Tx, key []byte, decide bool)
	// put stores tx.v, which must not be expired. After ErrOOM nothing has changed.
	put(tx *Tx, key []byte) error
	// changeObject applies c to the key's object of kind k, creating the object if needed, and stores the limit p.
	// After ErrOOM nothing has changed.
	changeObject(tx *Tx, key []byte, k limit.Kind, p limit.Params, c *limit.Change) error
	// discardFoundValue makes the next write start from an empty value instead of the value looked up. The caller
	// must have cleared tx.v.
	discardFoundValue()
	// remove deletes the key.
	remove(tx *Tx, key []byte)

	// flushDatabases empties the databases from first to last, and their hidden databases, at one instant.
	flushDatabases(tx *Tx, first, last int)
}

// keyLocker locks keys and reserves memory for operations on several keys.
type keyLocker interface {
	// releaseLocks releases the locks of a direct transaction. On an Overlay it does nothing.
	releaseLocks()
	// lockStripe locks stripe n until unlockStripe. The caller must not hold another stripe's lock. It returns nil
	// if Atomic has to retry the transaction.
	lockStripe(n int) *stripe
	unlockStripe(st *stripe)
	// lockKeys locks the keys of all requests and freezes the transaction's time, until unlockKeys.
	lockKeys(tx *Tx, all []Request)
	unlockKeys(tx *Tx)
	// memoryNeededFor returns the bytes needed to charge r, an allowed request whose key was just looked up. Its
	// last parameter is the total number of requests.
	//
	// reserveMemory then reserves the sum for all requests, so that no charge fails halfway. On ErrOOM it reserves
	// nothing. New keys must fit within the memory limit, whereas existing keys may exceed it: see stepsToGrow.
	memoryNeededFor(tx *Tx, r *Request, of int) int64
	reserveMemory(need int64) error
	// isKnownKey reports whether the last key looked up has a history, an override, a grant or a saved count: see
	// bypassesMemoryLimit.
	isKnownKey(tx *Tx, key []byte) bool
}

// decisionCounters records statistics and strikes (denials that count towards a ban) for the last key looked up.
type decisionCounters interface {
	countDecision(tx *Tx, key []byte, allowed bool)
	// recordDenial adds the last decision to the denial log.
	recordDenial(tx *Tx, key []byte, d denial)
	// countBorrowerReport counts the decisions that a client made locally from a loan, for Top and Refusals.
	countBorrowerReport(tx *Tx, key []byte, allowed, refused int64, why Reason, waitMs int64)
	// policyCounts returns a policy's counts for updating. The pointer is valid until the next call.
	policyCounts(p *Policy) *PolicyCounts
	// addStrikes counts n denials towards a ban, and returns the total in the current fixed window of period ns. If
	// shadow is set, they go to a separate count: see strikeID.
	addStrikes(tx *Tx, shadow bool, period, n int64) int64
	resetStrikes(tx *Tx, shadow bool)
	// recordBanEvent records that a ban has begun.
	recordBanEvent(tx *Tx, p *Policy, key []byte)
}

// policyTable reads and edits the policy set.
type policyTable interface {
	policies() *policy.Set
	// editPolicies calls change on a copy of the policies, and installs the copy if change returns true.
	editPolicies(change func(s *policy.Set) bool)
}
