package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/internal/txstats"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/slot"
)

// Tx is a transaction: reads, writes and decisions at one time, on keys of the selected database. Begin makes
// one, and BeginInto reuses one without allocating. One goroutine uses it, and End releases its locks.
//
// A Tx reads and writes through a backing. The direct backing locks the stripe of the current key and writes
// at once, which is enough for commands on single keys. For several keys it locks all their stripes. The other
// backing is an Overlay, which keeps changes until others have agreed on them.
type Tx struct {
	b     backing
	ks    *Keyspace
	now   int64
	ahead int64 // of the wall clock, ns: see SetAhead
	db    uint8

	levelsBehind uint8 // of FormatLevel: see BeginRead

	byPolicy bool // the policy counts the decision

	probe     probing         // see Probe
	preparing bool            // see Prepare
	owns      *slot.Ownership // see Confine

	// v is the last value that was found. It is here and not on a stack because a pointer to it is passed
	// through an interface, so it would be allocated.
	v      limit.Value
	change limit.Change // the change to an object; here for the same reason

	direct direct
	locked lockedKeys
	redis  *scratch // nil until it is needed
	extra  extraHeadroom
	shared shared

	unevicted int64 // bytes: see evictLater
}

// backing is what a transaction reads from and writes to.
type backing interface {
	values
	locks
	counters
	policyTable
}

// values are the values of keys. Each write is to the last key that was found.
type values interface {
	// find reads the value under key, at the time of the transaction, into tx.v. If there is none or it is
	// full, that is no value. decide means that this is a decision, and may first advance the time to the
	// latest one.
	find(tx *Tx, key []byte, decide bool)
	// put stores tx.v, which is not full. After ErrOOM nothing has changed.
	put(tx *Tx, key []byte) error
	// changeObject changes the object of a value of kind k, or makes one, and stores its limit. After ErrOOM
	// nothing has changed.
	changeObject(tx *Tx, key []byte, k limit.Kind, p limit.Params, c *limit.Change) error
	// startEmpty makes the next write start from an empty value, whatever was found. The
	// caller has cleared tx.v.
	startEmpty()
	// remove deletes the key.
	remove(tx *Tx, key []byte)
}

// locks keep others away from keys, and make sure that the memory is enough for all of them.
type locks interface {
	// release releases all locks.
	release()
	// lock locks a stripe to read all of it, until unlock. No other may be locked. It returns nil if the
	// transaction will run again.
	lock(n int) *stripe
	unlock(st *stripe)
	// lockKeys locks the keys of all requests and stops the time of the transaction, until unlockKeys.
	lockKeys(tx *Tx, all []Request)
	unlockKeys(tx *Tx)
	// memoryFor returns how many bytes a request needs that was found and allowed; of is the number of
	// requests. reserve takes the memory of all of them, so that none fails halfway. After ErrOOM it has
	// taken nothing. What memoryFor has returned for new keys since the last reserve must fit within the memory
	// limit; existing keys may exceed it: see stepsToGrow.
	memoryFor(tx *Tx, r *Request, of int) int64
	reserve(need int64) error
	// isKnown reports whether the last key that was found has a history, an override or a grant: see hasRoom.
	isKnown(tx *Tx, key []byte) bool
}

// counters count decisions on the last key that was found.
type counters interface {
	count(tx *Tx, key []byte, allowed bool)
	// refused records that the last decision was a refusal, with its reason and the wait in the reply.
	refused(tx *Tx, key []byte, why Reason, waitMs int64)
	// reported counts the decisions of a borrower, for Top and Refusals.
	reported(tx *Tx, key []byte, allowed, refused int64, why Reason, waitMs int64)
	// policyCounts returns the counts of a policy. Add to them before the next call.
	policyCounts(p *Policy) *PolicyCounts
	// countRefusal counts n refusals and returns how many there were within period ns. See strikeID for shadow.
	countRefusal(tx *Tx, shadow bool, period, n int64) int64
	forgetRefusals(tx *Tx, shadow bool)
	// noteBan records that a ban has begun.
	noteBan(tx *Tx, p *Policy, key []byte)
}

// policyTable has the policies.
type policyTable interface {
	policies() *policy.Set
	// editPolicies lets change edit a copy of the policies, and replaces them with it if change returns true.
	editPolicies(change func(s *policy.Set) bool)
}

// Begin starts a transaction on database 0 at time now, unix ns within 0 … limit.MaxTime, or at the latest
// time if that is later.
func (ks *Keyspace) Begin(now int64) *Tx {
	tx := new(Tx)
	ks.BeginInto(tx, now)
	return tx
}

// BeginRead is Begin for a read in a shard at that format level, which must reply as the shard's oldest node does.
func (ks *Keyspace) BeginRead(now int64, level int) *Tx {
	tx := ks.Begin(now)
	tx.levelsBehind = uint8(FormatLevel - level)
	return tx
}

// BeginInto is Begin, but uses the caller's memory. A Tx must not be copied.
func (ks *Keyspace) BeginInto(tx *Tx, now int64) {
	tx.ks = ks
	tx.direct.ks = ks
	tx.direct.pending.decided, tx.direct.pending.emitted = 0, 0
	tx.b = &tx.direct
	tx.db = 0
	tx.now, tx.ahead = min(max(now, ks.latest.Load()), limit.MaxTime), ks.ahead.Load()
}

// Now is the time of the transaction. Reading or deciding on a key advances it if another transaction has
// decided at a later time, except between consecutive calls on one Redis value.
func (tx *Tx) Now() int64 { return tx.now }

// CatchUp advances Now as the next key would, so that a TTL counts from its command and not from the start of a
// pipeline. On an Overlay it does nothing.
func (tx *Tx) CatchUp() {
	if _, ok := tx.b.(*direct); ok {
		tx.now = max(tx.now, tx.ks.latest.Load())
	}
}

// Select changes the database: 0 to Databases-1.
func (tx *Tx) Select(db uint8) { tx.db = db }

// End releases the locks. The Tx can still be used, and then locks again.
func (tx *Tx) End() {
	tx.b.release()
	if tx.unevicted > 0 && tx.b == backing(&tx.direct) {
		tx.evictReceipts(0)
	}
}

// eachStripe calls f with all stripes, one after the other.
func (tx *Tx) eachStripe(f func(*stripe)) {
	tx.shared.walks++
	tx.End()
	for i := range tx.ks.stripes {
		if st := tx.b.lock(i); st != nil {
			f(st)
			tx.b.unlock(st)
		}
	}
}

// direct is the backing for commands on single keys on a single node. It writes at once. It locks the stripe
// of the last key, or those of the announced keys.
type direct struct {
	ks    *Keyspace
	st    *stripe // locked; nil: none
	hash  uint64
	ref   table.Ref
	ahead ahead

	pending unjournaled

	reserved bool  // memory was reserved, so the limit does not apply: see reserve
	exists   bool  // the last key that was read has a value
	forNew   int64 // bytes for new keys: see reserve
}

// locate locks the stripe of the key, updates the time of the transaction, and finds the record of the key. It
// returns the table. If the stripe has none for the database, that is nil, and d.ref is table.NoRef.
func (d *direct) locate(tx *Tx, key []byte, decide bool) *table.Table {
	ks, held, last := d.ks, d.st, d.hash
	if d.ahead.held == 0 || !d.announced(key) {
		d.hash = ks.hash(key)
		if st := ks.stripeOf(d.hash); d.st != st {
			if d.st != nil {
				d.release()
			}
			st.mu.Lock()
			d.st = st
		}
	}
	st := d.st
	// The latest time may have advanced since the transaction began. It must be read while the stripe is
	// locked, because Sweep removes what is full by then.
	if latest := ks.latest.Load(); latest > tx.now {
		// A command may look up a Redis value several times, and it must not expire in between.
		if again := held == st && last == d.hash; !again || (tx.v.Kind != limit.KindNumber && tx.v.Kind != limit.KindData) {
			tx.now = latest
		}
	} else if decide && latest < tx.now {
		ks.Advance(tx.now)
	}
	if decide {
		st.latest, d.pending.decided = tx.now, tx.now
	}
	t := st.tables[tx.db]
	d.ref = table.NoRef
	if t != nil {
		d.ref = t.Find(d.hash, key)
	}
	return t
}

func (d *direct) find(tx *Tx, key []byte, decide bool) {
	d.read(tx, d.locate(tx, key, decide))
}

// read reads the record that locate has found into tx.v.
func (d *direct) read(tx *Tx, t *table.Table) {
	if d.ref == table.NoRef {
		tx.v, d.exists = limit.Value{}, false
		return
	}
	t.Read(d.ref, &tx.v)
	tx.dropExpired()
	d.exists = tx.v.Kind != limit.None
}

// dropExpired removes from tx.v what has expired at the time of the transaction.
func (tx *Tx) dropExpired() {
	switch v := &tx.v; {
	case v.Expiry() <= tx.now:
		*v = limit.Value{}
	case v.Ban <= tx.now:
		v.Ban = 0
	}
}

// write runs f, which stores a value of kind k under the key that was found.
func (d *direct) write(tx *Tx, key []byte, k limit.Kind, f func(*table.Table) error) error {
	force := d.reserved || tx.db > codec.Overrides // receipts and ledgers have bounds of their own
	isNew, err := d.ref == table.NoRef, ErrOOM
	if force || !isNew || tx.mayUseFreeSlot() {
		err = d.writeTable(tx, force, f)
	}
	if err == ErrOOM && tx.hasRoom(key, k) {
		err = d.writeTable(tx, true, f)
	}
	if err == nil && isNew {
		d.st.noteNewRecord(d.ks, tx.db, d.hash, key, tx.now)
	}
	return err
}

// writeTable runs f on the table of the transaction's database in the locked stripe, and makes the table if
// necessary. With force, the memory limit does not apply.
func (d *direct) writeTable(tx *Tx, force bool, f func(*table.Table) error) error {
	t := d.st.tables[tx.db]
	if t != nil {
		t.SetNow(tx.now) // the table may remove what is full by now
		t.SetHeadroom(tx.headroom(d.exists))
		t.Force(force)
		err := f(t)
		t.Force(false)
		return refusal(err)
	}
	t = d.ks.newTable(tx.db)
	t.SetHeadroom(tx.headroom(false))
	t.Force(force)
	err := f(t)
	t.Force(false)
	if err != nil {
		t.Close() // the new table is empty, so it goes again
		return refusal(err)
	}
	d.st.tables[tx.db] = t
	return nil
}

func (d *direct) put(tx *Tx, key []byte) error {
	ban := d.onlyBans(tx)
	err := d.write(tx, key, tx.v.Kind, func(t *table.Table) error { return t.Put(d.hash, key, d.ref, &tx.v) })
	switch {
	case err != nil || d.ks.journal == nil:
	case ban:
		d.pending.entries = codec.AppendBanEntry(d.pending.entries, tx.db, key, tx.v.Ban)
	default:
		d.journalPut(tx, key)
	}
	return err
}

func (d *direct) changeObject(tx *Tx, key []byte, k limit.Kind, p limit.Params, c *limit.Change) error {
	if tx.v.Kind == limit.None && d.ref != table.NoRef && d.st.tables[tx.db].Kind(d.ref) == k {
		// The stored value has expired, so the change is to an empty one.
		d.remove(tx, key)
	}
	op := codec.EntryPatch
	if c.Whole || d.ref == table.NoRef || d.st.tables[tx.db].Kind(d.ref) != k {
		op = codec.EntryCreate
	}
	err := d.write(tx, key, k, func(t *table.Table) error { return t.ChangeObject(d.hash, key, d.ref, k, p, c) })
	if err == nil && d.ks.journal != nil {
		d.pending.entries = codec.AppendPatchEntry(d.pending.entries, op, tx.db, key, k, p, c)
	}
	return err
}

func (d *direct) startEmpty() {}

// refusal translates an error of a table.
func refusal(err error) error {
	switch err {
	case nil:
		return nil
	case table.ErrKey:
		return ErrKey
	}
	return ErrOOM
}

func (d *direct) remove(tx *Tx, key []byte) {
	if d.ref != table.NoRef {
		t := d.st.tables[tx.db]
		t.SetNow(tx.now) // so that expired leases are recognized
		t.Delete(d.hash, d.ref, true)
		d.ref = table.NoRef
		if d.ks.journal != nil {
			d.pending.entries = codec.AppendHead(d.pending.entries, OpDelete, tx.db, key)
		}
	}
}

func (d *direct) lock(n int) *stripe {
	d.ks.stripes[n].mu.Lock()
	return &d.ks.stripes[n]
}

func (d *direct) unlock(st *stripe) { st.mu.Unlock() }

func (d *direct) count(tx *Tx, key []byte, allowed bool) {
	d.st.count(tx.now, tx.db, d.hash, key, allowed, tx.byPolicy)
}

func (d *direct) refused(tx *Tx, key []byte, why Reason, waitMs int64) {
	d.st.refusals.Add(txstats.ID(d.hash, tx.db), tx.db, key, tx.now, why, waitMs)
}

func (d *direct) reported(tx *Tx, key []byte, allowed, refused int64, why Reason, waitMs int64) {
	d.st.report(tx.now, key, &txstats.Report{Hash: d.hash, DB: tx.db, Allowed: allowed, Refused: refused, Why: why, WaitMs: waitMs})
}

func (d *direct) policyCounts(p *Policy) *PolicyCounts { return d.st.countsOf(p.Slot) }

func (d *direct) countRefusal(tx *Tx, shadow bool, period, n int64) int64 {
	return d.st.countRefusal(strikeID(d.hash, shadow), tx.db, tx.now, period, n)
}

func (d *direct) forgetRefusals(tx *Tx, shadow bool) {
	d.st.forgetRefusals(strikeID(d.hash, shadow), tx.db)
}

func (d *direct) noteBan(tx *Tx, p *Policy, key []byte) {
	d.ks.bans.Add(tx.db, key, p.Title(), 0, 0)
}

func (d *direct) policies() *policy.Set { return d.ks.policies.Load() }

func (d *direct) editPolicies(change func(s *policy.Set) bool) { d.ks.editPolicies(change) }

func (d *direct) release() {
	if d.ahead.held > 0 {
		d.drop(nil)
	} else if d.st != nil {
		d.journal()
		d.st.mu.Unlock()
		d.st = nil
	}
}
