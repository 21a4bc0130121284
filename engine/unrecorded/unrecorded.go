// Package unrecorded counts the usage that a history lacks although no state was lost, so that an export can report it.
//
// Applications should not import it: it is a part of the server.
package unrecorded

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/stint-dev/stint/engine/internal/fields"
)

// Counts are those of one policy.
type Counts struct {
	Allowed, AllowedUnits int64 // requests that a failure mode has allowed

	// Offered are those of Allowed whose client was told to try another node, which may have decided or counted them too.
	Offered int64

	Late, LateUnits int64 // settlements at a cost above 0 that found no receipt
}

// Fields returns the counts in the order in which they are stored and sent.
func (c *Counts) Fields() [5]*int64 {
	return [...]*int64{&c.Allowed, &c.AllowedUnits, &c.Offered, &c.Late, &c.LateUnits}
}

// Add adds counts that are not negative. The sums saturate.
func (c *Counts) Add(more Counts) {
	from := more.Fields()
	for i, n := range c.Fields() {
		*n += min(*from[i], math.MaxInt64-*n)
	}
}

// Append appends the stored form. Decode ignores what a later version adds after it.
func (c Counts) Append(dst []byte) []byte {
	for _, n := range c.Fields() {
		dst = fields.Append(dst, *n)
	}
	return dst
}

// Decode reads what Append wrote. Unreadable counts are 0.
func Decode(record []byte) (c Counts) {
	r := fields.Reader{Rest: record}
	for _, n := range c.Fields() {
		*n = r.Number(math.MaxInt64)
	}
	return c
}

// Bucket is what a node counts together.
type Bucket struct {
	DB     uint8
	Policy string
	At     int64 // unix ns of the wall clock
}

// bucketLength is a quarter of an hour, in ns. Every zone's days begin at one, so a node need not know the policy's zone.
const bucketLength = 15 * 60e9

// Delivery takes counts from a node to the store. One that is sent again has the same Seq, and counts once.
type Delivery struct {
	Bucket
	Seq int64 // above that of the node's earlier deliveries
	Counts
}

// The bounds of a Tally, in buckets. Callers can make up the names of policies that a node does not know.
const (
	maxBuckets        = 1 << 16
	maxUnknownBuckets = 1 << 10
)

// Tally has the counts of a node that are not stored yet. Its zero value is ready, and any goroutine may use it.
type Tally struct {
	mu      sync.Mutex
	buckets map[Bucket]pending
	seq     int64
	dropped int64
	wake    chan struct{}
}

// pending keeps apart what the store may have already, because that must be sent again unchanged.
type pending struct {
	sent, unsent Counts
	seq          int64 // of sent; 0: there is none
}

// Add counts. known says that the node knows the policy. Only a new bucket may allocate.
func (t *Tally) Add(b Bucket, c Counts, known bool) {
	b.At -= b.At % bucketLength
	t.mu.Lock()
	defer t.mu.Unlock()
	p, exists := t.buckets[b]
	full := len(t.buckets) >= maxBuckets || (!known && len(t.buckets) >= maxUnknownBuckets)
	if !exists && full {
		t.dropped += c.Allowed + c.Late
		return
	}
	if t.buckets == nil {
		t.buckets = make(map[Bucket]pending)
	}
	p.unsent.Add(c)
	t.buckets[b] = p
	select {
	case t.wake <- struct{}{}:
	default:
	}
}

// Added returns a channel that receives after each later Add. It is for the one goroutine that delivers.
func (t *Tally) Added() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.wake == nil {
		t.wake = make(chan struct{}, 1)
	}
	return t.wake
}

// Deliveries returns one for each bucket, by database. It stays the same until it is confirmed.
func (t *Tally) Deliveries() (all []Delivery) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for b, p := range t.buckets {
		if p.seq == 0 {
			t.seq++
			p = pending{sent: p.unsent, seq: t.seq}
			t.buckets[b] = p
		}
		all = append(all, Delivery{b, p.seq, p.sent})
	}
	slices.SortFunc(all, func(a, b Delivery) int { return cmp.Or(cmp.Compare(a.DB, b.DB), cmp.Compare(a.Seq, b.Seq)) })
	return all
}

// Confirm forgets the delivery of a bucket, which the store has.
func (t *Tally) Confirm(b Bucket) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if unsent := t.buckets[b].unsent; unsent == (Counts{}) {
		delete(t.buckets, b)
	} else {
		t.buckets[b] = pending{unsent: unsent}
	}
}

// Unsent returns the counts of a policy that the store cannot have yet, by the time of their bucket.
func (t *Tally) Unsent(db uint8, policy string) map[int64]Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	unsent := map[int64]Counts{}
	for b, p := range t.buckets {
		if b.DB == db && b.Policy == policy {
			unsent[b.At] = p.unsent
		}
	}
	return unsent
}

// Pending sums what is not confirmed, by policy.
func (t *Tally) Pending() map[string]Counts {
	t.mu.Lock()
	defer t.mu.Unlock()
	sums := map[string]Counts{}
	for b, p := range t.buckets {
		sum := sums[b.Policy]
		sum.Add(p.sent)
		sum.Add(p.unsent)
		sums[b.Policy] = sum
	}
	return sums
}

// TakeDropped returns how many requests and settlements had no room since the last call.
func (t *Tally) TakeDropped() (n int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n, t.dropped = t.dropped, 0
	return n
}
