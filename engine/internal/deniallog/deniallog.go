// Package deniallog keeps a bounded history of when each key was denied, for REFUSALS and `stint why`.
//
// The denials of one key in one minute are counted in a single entry, called a run. A key that is denied a million
// times a minute therefore does not evict other keys. When the log is full, a new run replaces the oldest, and
// Since reports how far back the log is complete.
//
// Each stripe of a keyspace has its own log, of type Memory. It is not safe for concurrent use: the caller holds
// the stripe's lock. Nothing here reads a clock. Times are unix ns.
package deniallog

import (
	"bytes"
	"math"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// totalRuns is the maximum number of log entries (runs) in all stripes together. They take 21 MiB with their index,
// plus 16 MiB for keys. One stripe keeps at most maxRuns, so that a position fits into 16 bits.
const (
	totalRuns = 1 << 19
	maxRuns   = 1 << 16
	minRuns   = 8
)

const minute = int64(time.Minute)

// Run counts the denials of one key in one minute. Shadow-mode denials are counted only in a minute without real
// denials, so that they cannot hide a real one.
type Run struct {
	Minute  int64 // start of the minute, unix ns
	Refused int64
	Reason  policy.Reason // reason for the last denial
	WaitMs  int64         // retry delay in the reply to the last denial
	Cost    int64         `json:",omitempty"` // of the last denial; see Denial
}

// Denial describes one denied request.
type Denial struct {
	Reason policy.Reason
	WaitMs int64 // retry delay in the reply
	Cost   int64 // the units that the request needed; 0 if unknown
}

// Memory is the denial log of one stripe. The zero value records nothing; use New.
type Memory struct {
	capacity int   // maximum number of runs, a power of two; 0 disables the log
	now      int64 // time of the latest denial

	// runs is in order of creation. Once full it is a ring buffer, and next is the position of the oldest run.
	runs []run
	next int

	// index is a chained hash table on the low bits of the ID. Each slot holds the position of its chain's newest
	// run, and run.back links to the next older one. A link to an overwritten run may lead into another chain. That
	// is harmless, because the IDs there do not match.
	index []uint16

	keys  keyRing
	since int64 // see Since
}

type run struct {
	id        uint64
	waitMs    int64
	cost      int64
	minute    uint32 // minutes since the unix epoch
	denied    uint32
	keyOffset uint32 // offset of the key in Memory.keys
	back      uint16 // distance to the next older run in the hash chain; 0 ends the chain
	reason    policy.Reason
	db        uint8
}

// New returns the log for one stripe. stripes is the number of stripes, a power of two. Nothing is allocated before
// the first denial.
func New(stripes int) Memory {
	return Memory{capacity: min(totalRuns/stripes, maxRuns), keys: keyRing{capacity: totalKeyBytes / stripes}}
}

// Add records that key in database db was denied at now. id must be a hash of db and key that clients cannot
// predict, and whose low bits vary within a stripe. If now goes backwards, the latest time seen is used.
func (m *Memory) Add(id uint64, db uint8, key []byte, now int64, d Denial) {
	m.AddMany(id, db, key, now, d, 1)
}

// AddMany is like Add, but records n denials.
func (m *Memory) AddMany(id uint64, db uint8, key []byte, now int64, d Denial, n int64) {
	if m.capacity == 0 || n == 0 {
		return
	}
	m.now = max(m.now, now)
	at := uint32(m.now / minute)
	p := m.chainHead(id)
	for p >= 0 && m.runs[p].minute == at && m.runs[p].id != id {
		p = m.olderInChain(p)
	}
	if p < 0 || m.runs[p].minute != at {
		p = m.addRun(run{id: id, db: db, minute: at, keyOffset: m.keys.add(key)})
	}
	r := &m.runs[p]
	shadow, wasShadow := d.Reason == policy.ReasonShadow, r.reason == policy.ReasonShadow
	switch {
	case shadow && !wasShadow && r.denied > 0:
		return
	case wasShadow && !shadow:
		r.denied = 0
	}
	r.denied = uint32(min(int64(r.denied)+n, math.MaxUint32))
	r.reason, r.waitMs, r.cost = d.Reason, d.WaitMs, d.Cost
}

// Of returns up to maxCount per-minute denial counts for the key whose hash is id, newest first.
func (m *Memory) Of(id uint64, maxCount int) (all []Run) {
	for p := m.chainHead(id); p >= 0 && len(all) < maxCount; p = m.olderInChain(p) {
		if r := &m.runs[p]; r.id == id {
			all = append(all, r.toRun())
		}
	}
	return all
}

func (r *run) toRun() Run {
	return Run{Minute: int64(r.minute) * minute, Refused: int64(r.denied), Reason: r.reason, WaitMs: r.waitMs, Cost: r.cost}
}

// Copy makes m a copy of another log, reusing m's buffers. Find can then search the copy without the stripe's lock.
// Searching a full log takes about a millisecond, too long to block decisions, while copying it takes 40 µs.
func (m *Memory) Copy(from *Memory) {
	runs, index, ring := append(m.runs[:0], from.runs...), append(m.index[:0], from.index...), append(m.keys.ring[:0], from.keys.ring...)
	*m = *from
	m.runs, m.index, m.keys.ring = runs, index, ring
}

// Find searches database db for keys that contain substr, ignoring ASCII case. It calls f with the latest run of
// each key, newest first, until f returns false. The key is valid only during the call.
//
// Find returns the time after which all denials are searchable. That time can be later than m.Since(), because long
// keys are overwritten before their runs are evicted.
func (m *Memory) Find(db uint8, substr []byte, f func(key []byte, r Run) bool) (since int64) {
	substr = appendLower(nil, substr)
	var lower []byte
	for age := range len(m.runs) {
		p := m.newestPosition() - age
		if p < 0 {
			p += len(m.runs)
		}
		r := &m.runs[p]
		key := m.keys.get(r.keyOffset)
		if key == nil {
			return int64(r.minute+1) * minute
		}
		if r.db != db || len(key) < len(substr) {
			continue
		}
		lower = appendLower(lower[:0], key)
		if bytes.Contains(lower, substr) && m.newestRunOf(r.id) == p && !f(key, r.toRun()) {
			break
		}
	}
	return m.since
}

// appendLower appends text with ASCII letters in lower case.
func appendLower(dst, text []byte) []byte {
	for _, c := range text {
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		dst = append(dst, c)
	}
	return dst
}

// newestRunOf returns the position of the newest run of an id. There must be one.
func (m *Memory) newestRunOf(id uint64) int {
	p := m.chainHead(id)
	for m.runs[p].id != id {
		p = m.olderInChain(p)
	}
	return p
}

// Forget drops the runs for which isKey returns true, and overwrites their keys. They keep their places in the ring.
func (m *Memory) Forget(isKey func(id uint64, db uint8) bool) {
	for i := range m.runs {
		if r := &m.runs[i]; isKey(r.id, r.db) {
			clear(m.keys.get(r.keyOffset))
			r.id, r.db = 0, forgottenDB
		}
	}
}

// forgottenDB is the database of a forgotten run, which Find is never asked for.
const forgottenDB = math.MaxUint8

// Since returns the time after which the log is complete, or 0 if no run has been evicted.
func (m *Memory) Since() int64 { return m.since }

// Reset forgets everything and frees the space.
func (m *Memory) Reset() { *m = Memory{capacity: m.capacity, keys: keyRing{capacity: m.keys.capacity}} }

// newestPosition returns the position of the newest run. The log must not be empty.
func (m *Memory) newestPosition() int {
	if m.next > 0 {
		return m.next - 1
	}
	return len(m.runs) - 1
}

// chainHead returns the position where the chain of an id begins, or −1.
func (m *Memory) chainHead(id uint64) int {
	if len(m.runs) == 0 {
		return -1
	}
	return int(*m.indexSlot(id))
}

// olderInChain returns the position of the next older run in the chain after p, or −1.
func (m *Memory) olderInChain(p int) int {
	back := int(m.runs[p].back)
	age := m.newestPosition() - p
	if age < 0 {
		age += len(m.runs)
	}
	if back == 0 || age+back >= len(m.runs) {
		return -1 // the chain ends here, or the older run was overwritten
	}
	p -= back
	if p < 0 {
		p += len(m.runs)
	}
	return p
}

func (m *Memory) indexSlot(id uint64) *uint16 { return &m.index[id&uint64(len(m.index)-1)] }

// addRun adds r and returns its position. If the log is full, r replaces the oldest run.
func (m *Memory) addRun(r run) (p int) {
	if len(m.runs) < m.capacity {
		if len(m.runs) == len(m.index) {
			m.grow()
		}
		m.runs = append(m.runs, r)
		p = len(m.runs) - 1
	} else {
		p = m.next
		// The evicted run's whole minute counts as incomplete, because its other runs may be evicted too.
		m.since = min(int64(m.runs[p].minute+1)*minute, m.now)
		m.runs[p] = r
		m.next = (p + 1) & (m.capacity - 1)
	}
	m.linkIntoChain(p)
	return p
}

// linkIntoChain adds the run at p to its chain.
func (m *Memory) linkIntoChain(p int) {
	l := m.indexSlot(m.runs[p].id)
	back := p - int(*l)
	if back < 0 {
		back += len(m.runs)
	}
	m.runs[p].back, *l = uint16(back), uint16(p)
}

// grow doubles the space allocated for runs, and rebuilds the index.
func (m *Memory) grow() {
	capacity := max(minRuns, 2*len(m.runs))
	m.runs = append(make([]run, 0, capacity), m.runs...)
	m.index = make([]uint16, capacity)
	for p := range m.runs {
		m.linkIntoChain(p)
	}
}
