package engine

import (
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// backing is what a transaction reads from and writes to.
type backing interface {
	valueStore
	keyLocker
	decisionCounters
	policyTable
}

// valueStore are the values of keys. Each write is to the last key that was found: see checkCursor.
type valueStore interface {
	// find reads the value under key, at the time of the transaction, into tx.v. If there is none or it is
	// full, that is no value. decide means that this is a decision, and may first advance the time to the
	// latest one.
	find(tx *Tx, key []byte, decide bool)
	// put stores tx.v, which is not full. After ErrOOM nothing has changed.
	put(tx *Tx, key []byte) error
	// changeObject changes the object of a value of kind k, or makes one, and stores its limit. After ErrOOM
	// nothing has changed.
	changeObject(tx *Tx, key []byte, k limit.Kind, p limit.Params, c *limit.Change) error
	// discardFoundValue makes the next write start from an empty value, whatever was found. The
	// caller has cleared tx.v.
	discardFoundValue()
	// remove deletes the key.
	remove(tx *Tx, key []byte)

	// flushDatabases empties the databases from first to last, and their hidden databases, at one instant.
	flushDatabases(tx *Tx, first, last int)
}

// keyLocker keep others away from keys, and make sure that the memory is enough for all of them.
type keyLocker interface {
	// releaseLocks releases all locks.
	releaseLocks()
	// lockStripe locks a stripe to read all of it, until unlock. No other may be locked. It returns nil if the
	// transaction will run again.
	lockStripe(n int) *stripe
	unlockStripe(st *stripe)
	// lockKeys locks the keys of all requests and stops the time of the transaction, until unlockKeys.
	lockKeys(tx *Tx, all []Request)
	unlockKeys(tx *Tx)
	// memoryNeededFor returns how many bytes a request needs that was found and allowed; of is the number of
	// requests. reserve takes the memory of all of them, so that none fails halfway. After ErrOOM it has
	// taken nothing. What memoryNeededFor has returned for new keys since the last reserve must fit within the memory
	// limit; existing keys may exceed it: see stepsToGrow.
	memoryNeededFor(tx *Tx, r *Request, of int) int64
	reserveMemory(need int64) error
	// isKnownKey reports whether the last key that was found has a history, an override or a grant: see bypassesMemoryLimit.
	isKnownKey(tx *Tx, key []byte) bool
}

// decisionCounters count decisions on the last key that was found.
type decisionCounters interface {
	countDecision(tx *Tx, key []byte, allowed bool)
	// recordDenial records that the last decision was a refusal, with its reason and the wait in the reply.
	recordDenial(tx *Tx, key []byte, why Reason, waitMs int64)
	// countBorrowerReport counts the decisions of a borrower, for Top and Refusals.
	countBorrowerReport(tx *Tx, key []byte, allowed, refused int64, why Reason, waitMs int64)
	// policyCounts returns the counts of a policy. Add to them before the next call.
	policyCounts(p *Policy) *PolicyCounts
	// addStrikes counts n refusals and returns how many there were within period ns. See strikeID for shadow.
	addStrikes(tx *Tx, shadow bool, period, n int64) int64
	resetStrikes(tx *Tx, shadow bool)
	// recordBanEvent records that a ban has begun.
	recordBanEvent(tx *Tx, p *Policy, key []byte)
}

// policyTable has the policies.
type policyTable interface {
	policies() *policy.Set
	// editPolicies lets change edit a copy of the policies, and replaces them with it if change returns true.
	editPolicies(change func(s *policy.Set) bool)
}
