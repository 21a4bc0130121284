package engine

import (
	"errors"
	"math"

	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/engine/internal/receipt"
	"github.com/stint-dev/stint/engine/internal/savedcount"
	"github.com/stint-dev/stint/engine/internal/statehash"
	"github.com/stint-dev/stint/engine/internal/table"
	"github.com/stint-dev/stint/engine/limit"
)

// A key may also hold one of Redis's own values: see package data. Integers, and so counters, have KindNumber
// and are changed in place, like buckets. All others are Objects of KindData.

// Forever is the Expiry of a key without a time to live.
const Forever = math.MaxInt64

// Errors of Add.
var (
	ErrNotInteger = errors.New("the value is no whole number")
	ErrOverflow   = errors.New("the sum is too large")
)

// scratch is the memory that a transaction uses for Redis's values.
type scratch struct {
	value  data.Value // the last result of Open
	text   data.Value // a string to store
	digits []byte
	change []byte

	policy   Policy   // a policy changed by an override
	policies []Policy // those that overrides or grants have changed, by the index of their request
	network  []byte   // the key of the network's override that applies
	lookup   []byte   // that of one which may

	quota  quota   // of a reader, a settlement or a debt
	quotas []quota // by the index of their request

	conversion conversion
	saved      savedcount.Counts
	record     []byte // of saved counts

	// changesCalendar says that a key is moving to the calendar of its new overrides, so no earlier undo explains its window.
	changesCalendar bool

	found, applied []Override // memory for the layers of one record, and of all that apply to a request

	one  [1]Request   // of Decide and Settle
	name receipt.Name // of a receipt to evict
}

func (tx *Tx) scratch() *scratch {
	if tx.redis == nil {
		tx.redis = new(scratch)
		tx.redis.value.Record = true
	}
	o, held := tx.b.(*Overlay)
	tx.redis.value.Runs = !held || o.Level >= data.RunsLevel
	return tx.redis
}

// policyOf returns a copy of p for one of n requests. It is valid until the next call that decides on other requests.
func (s *scratch) policyOf(request, n int, p *Policy) *Policy {
	if len(s.policies) < n {
		s.policies = make([]Policy, n)
	}
	s.policies[request] = *p
	return &s.policies[request]
}

// quotaOf is policyOf for the memory of a quota.
func (s *scratch) quotaOf(request, n int) *quota {
	if len(s.quotas) < n {
		s.quotas = make([]quota, n)
	}
	return &s.quotas[request]
}

// keptScratch is how many bytes of a scratch the next transaction reuses.
const keptScratch = 64 << 10

// keptPolicies take about as much.
const keptPolicies = 256

// resetForReuse returns the scratch for the next transaction.
func (s *scratch) resetForReuse() *scratch {
	if s == nil || cap(s.value.Changes) > keptScratch || cap(s.change) > keptScratch || max(len(s.policies), len(s.quotas)) > keptPolicies {
		return nil
	}
	if s.value.Size() > keptScratch {
		s.value.Open(data.List, nil) // it must not keep a deleted value in memory
	}
	return s
}

// maxScratch is the largest change, in bytes, whose memory a Tx keeps. It may be reused for ever.
const maxScratch = 2 << 20

func (tx *Tx) trimScratch() {
	if cap(tx.redis.change) > maxScratch {
		tx.redis = nil
	}
}

// Exists reports whether key holds anything.
func (tx *Tx) Exists(key []byte) bool { return tx.Kind(key) != limit.None }

// Open returns the value of type t under key. If there is none, the value is empty and found is false. It
// belongs to the transaction and is valid until its next call. Change it, then call Save. Errors:
// ErrWrongType.
func (tx *Tx) Open(key []byte, t data.Type) (v *data.Value, found bool, err error) {
	s := tx.scratch()
	v = &s.value
	tx.b.find(tx, key, true)
	switch tx.v.Kind {
	case limit.None:
		v.Open(t, nil)
		return v, false, nil
	case limit.KindNumber:
		if t == data.String {
			s.digits = data.AppendInt(s.digits[:0], tx.v.W[1])
			v.Open(t, s.digits)
			return v, true, nil
		}
	case limit.KindData:
		if o := tx.v.Object.(*data.Object); o.Type() == t {
			o.Open(v)
			return v, true, nil
		}
	}
	return nil, true, ErrWrongType
}

// Type returns the type of the Redis value under key, or 0.
func (tx *Tx) Type(key []byte) data.Type {
	tx.b.find(tx, key, false)
	switch tx.v.Kind {
	case limit.KindNumber:
		return data.String
	case limit.KindData:
		return tx.v.Object.(*data.Object).Type()
	}
	return 0
}

// TypeName returns the reply of the command TYPE for key.
func (tx *Tx) TypeName(key []byte) string {
	tx.b.find(tx, key, false)
	return typeName(&tx.v)
}

func typeName(v *limit.Value) string {
	if v.Kind == limit.KindData {
		return v.Object.(*data.Object).Type().String()
	}
	return v.Kind.String()
}

// Save stores the value that Open returned last, under the same key. The key keeps its time to live. Errors:
// ErrOOM, ErrKey. After an error nothing has changed.
func (tx *Tx) Save(key []byte) error {
	until := int64(Forever)
	if tx.v.Kind != limit.None {
		until = tx.v.Expiry()
	}
	s := tx.redis
	if s.value.Type == data.String {
		return tx.storeText(key, s.value.Text(), until)
	}
	if tx.v.Kind == limit.KindData {
		s.change = data.AppendChange(s.change[:0], &s.value, until)
	} else {
		s.change = data.AppendWhole(s.change[:0], &s.value, until)
	}
	return tx.storeData(key)
}

// writeLevel is the lowest FormatLevel with writes within long strings.
const writeLevel = 5

// SaveRange is Save for a string, after writing part at an offset, which must not be negative. A shorter string is
// padded with zeros.
func (tx *Tx) SaveRange(key []byte, offset int, part []byte) error {
	s := tx.redis
	if o, ok := tx.v.Object.(*data.Object); ok && tx.Level() >= writeLevel {
		s.change, ok = o.AppendWrite(s.change[:0], offset, part)
		if ok {
			return tx.storeData(key)
		}
	}
	whole := make([]byte, max(s.value.Len(), offset+len(part)))
	copy(whole, s.value.Text())
	copy(whole[offset:], part)
	s.value.SetText(whole)
	return tx.Save(key)
}

// Set stores a string under key until a time, whatever the key held. Errors: ErrOOM, ErrKey.
func (tx *Tx) Set(key, text []byte, until int64) error {
	tx.b.find(tx, key, true)
	reset := prepareOverwrite(tx, key)
	tx.markReset(key)
	err := tx.storeText(key, text, until)
	if reset != nil && err == nil {
		reset.finishReset()
	}
	return err
}

func (tx *Tx) storeText(key, text []byte, until int64) error {
	if until <= tx.now {
		if tx.v.Kind != limit.None {
			tx.b.remove(tx, key)
		}
		return nil
	}
	if n, ok := data.ParseInt(text); ok {
		return tx.storeNumber(key, n, until)
	}
	s := tx.scratch()
	s.text.Open(data.String, text)
	s.change = data.AppendWhole(s.change[:0], &s.text, until)
	return tx.storeData(key)
}

func (tx *Tx) storeNumber(key []byte, n, until int64) error {
	return tx.storing(key, func() error {
		tx.v = limit.Value{Kind: limit.KindNumber, W: [3]int64{until, n}}
		return tx.b.put(tx, key)
	})
}

// storeData applies the change in scratch to the last key that was found.
func (tx *Tx) storeData(key []byte) error {
	defer tx.trimScratch()
	return tx.storing(key, func() error {
		if tx.v.Kind != limit.KindData && tx.v.Kind != limit.None {
			tx.v = limit.Value{}
			tx.b.startEmpty()
		}
		tx.change = limit.Change{Data: tx.redis.change, Whole: data.IsWhole(tx.redis.change)}
		return tx.changeObject(key, limit.KindData, limit.Params{})
	})
}

// storing runs put. If that lacked memory and expired keys could be removed, it runs put again. What put stores was
// computed from the value that was found, so neither that nor the time may change in between.
func (tx *Tx) storing(key []byte, put func() error) error {
	err := put()
	if err != ErrOOM {
		return err
	}
	if o, ok := tx.b.(*Overlay); ok {
		if !tx.reclaim() {
			return err
		}
		o.find(tx, key, true)
		return put()
	}
	for d, more := &tx.direct, true; more && err == ErrOOM; err = put() {
		more = d.reclaimLocked(tx.now)
		t := d.st.tables[tx.db]
		if t != nil {
			d.ref = t.Find(d.hash, key)
		}
		d.read(tx, t)
	}
	return err
}

// Add adds to the number under key, or to 0, and returns the sum. The key keeps its time to live. Errors:
// ErrWrongType, ErrNotInteger, ErrOverflow, ErrOOM, ErrKey.
func (tx *Tx) Add(key []byte, by int64) (sum int64, err error) {
	if d, ok := tx.b.(*direct); ok {
		t := d.locate(tx, key, true)
		if d.ref != table.NoRef {
			if until, n, ok := t.Number(d.ref); ok && until > tx.now {
				if sum, ok = plus(n, by); !ok {
					return 0, ErrOverflow
				}
				t.PutNumber(d.ref, sum)
				if d.ks.journal != nil {
					tx.v = limit.Value{Kind: limit.KindNumber, W: [3]int64{until, sum}}
					d.journalPut(tx, key)
				}
				return sum, nil
			}
		}
		d.read(tx, t)
	} else {
		tx.b.find(tx, key, true)
	}
	until := int64(Forever)
	switch tx.v.Kind {
	case limit.None:
	case limit.KindNumber:
		until, sum = tx.v.W[0], tx.v.W[1]
	case limit.KindData:
		if tx.v.Object.(*data.Object).Type() == data.String {
			return 0, ErrNotInteger
		}
		return 0, ErrWrongType
	default:
		return 0, ErrWrongType
	}
	sum, ok := plus(sum, by)
	if !ok {
		return 0, ErrOverflow
	}
	return sum, tx.storeNumber(key, sum, until)
}

func plus(a, b int64) (sum int64, ok bool) {
	sum = a + b
	return sum, (sum > a) == (b > 0) || b == 0
}

// Expire changes the time to live of a Redis value. Limiters expire by themselves; for them it returns
// ErrWrongType.
func (tx *Tx) Expire(key []byte, until int64) error {
	tx.b.find(tx, key, true)
	switch tx.v.Kind {
	case limit.None:
		return nil
	case limit.KindNumber, limit.KindData:
	default:
		return ErrWrongType
	}
	if until <= tx.now {
		tx.b.remove(tx, key)
		return nil
	}
	if tx.v.Kind == limit.KindNumber {
		return tx.storeNumber(key, tx.v.W[1], until)
	}
	s := tx.scratch()
	s.change = data.AppendLife(s.change[:0], until)
	return tx.storeData(key)
}

// Rename moves the value under from, which must exist, to the key to, and replaces what that held. Errors:
// ErrWrongType for a limiter, ErrOOM, ErrKey. After an error nothing has changed.
func (tx *Tx) Rename(from, to []byte) (err error) {
	t := tx.Type(from)
	if t == 0 {
		return ErrWrongType
	}
	var reset *quota
	if tx.ks.accounts.Load() || tx.ks.saved.Load() {
		tx.b.find(tx, to, true)
		reset = prepareOverwrite(tx, to)
		tx.markReset(to)
	}
	v, _, err := tx.Open(from, t)
	if err != nil {
		return err
	}
	until := tx.v.Expiry()
	err = tx.withHeadroom(stepsToGrow, func() error {
		if tx.v.Kind == limit.KindNumber {
			n := tx.v.W[1]
			tx.b.find(tx, to, true)
			return tx.storeNumber(to, n, until)
		}
		s := tx.redis
		s.change = data.AppendWhole(s.change[:0], v, until)
		tx.b.find(tx, to, true)
		return tx.storeData(to)
	})
	if err == nil {
		if reset != nil {
			reset.finishReset()
		}
		tx.b.find(tx, from, true)
		tx.b.remove(tx, from)
	}
	return err
}

// digestLevel is the FormatLevel from which the mark of a large value is its digest. Below it, an older leader may
// have to compare the mark after a failover.
const digestLevel = 5

// Mark returns a hash of what key holds, for WATCH, or 0 if it holds nothing. It is the same on every node.
func (tx *Tx) Mark(key []byte) uint64 {
	tx.b.find(tx, key, false)
	if tx.v.Kind == limit.None {
		return 0
	}
	if tx.Level() >= digestLevel {
		if digest, large := tx.v.Digest(); large {
			return digest
		}
	}
	s := tx.scratch()
	defer tx.trimScratch()
	s.change = limit.AppendValue(s.change[:0], &tx.v)
	return statehash.Of(tx.db, nil, s.change)
}

// Memory returns roughly how many bytes key and its value need, or 0 if it holds nothing.
func (tx *Tx) Memory(key []byte) int {
	tx.b.find(tx, key, false)
	switch {
	case tx.v.Kind == limit.None:
		return 0
	case tx.v.Object != nil:
		return recordBytes + len(key) + tx.v.Object.Bytes()
	}
	return recordBytes + len(key)
}
