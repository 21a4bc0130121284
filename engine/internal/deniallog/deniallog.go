// Package deniallog keeps a bounded history of when each key was denied, for REFUSALS and `stint why`.
//
// It keeps one run for each key and minute, with a count. So a key that is refused a million times a minute
// takes one place and displaces nobody. The memory is limited: when it is full, a new run replaces the
// oldest. Since says from when on nothing is missing.
//
// Each stripe of a keyspace has a Memory. It is not safe for concurrent use: the caller holds the lock of the
// stripe. Nothing here reads a clock. Times are unix ns.
package deniallog

import (
	"bytes"
	"math"
	"time"

	"github.com/stint-dev/stint/engine/policy"
)

// All stripes of a keyspace together keep total runs, which take 17 MiB with their index, and 16 MiB of keys.
// One stripe keeps at most maxRuns, so that a position fits into 16 bits.
const (
	totalRuns = 1 << 19
	maxRuns   = 1 << 16
	minRuns   = 8
)

const minute = int64(time.Minute)

// Run is how often a key was refused in one minute. Requests that passed in shadow mode count only in a minute
// without a real denial, which they must not hide.
type Run struct {
	Minute  int64 // its start
	Refused int64
	Reason  policy.Reason // of the last refusal
	WaitMs  int64         // the wait in the reply of the last refusal
}

// Memory remembers the refusals of one stripe. The zero value remembers nothing; use New.
type Memory struct {
	capacity int   // runs, a power of two; 0: none
	now      int64 // the latest time of a refusal

	// runs are in the order in which they began. When it is full, it is a ring, and next is the position of
	// the oldest run.
	runs []run
	next int

	// Runs whose ids end in the same bits are a chain. index has the position of the newest one, and run.back
	// leads to the one before. If that was overwritten, the chain continues in another one. Its runs have
	// other ids, so a search finds nothing there and ends.
	index []uint16

	keys  keyRing
	since int64 // see Since
}

type run struct {
	id        uint64
	waitMs    int64
	minute    uint32 // since the epoch
	denied    uint32
	keyOffset uint32 // where names has the key
	back      uint16 // distance to the next run of its chain, which is older; 0: this is the last
	reason    policy.Reason
	db        uint8
}

// New makes the Memory of one of several stripes, a power of two. It takes no space before the first refusal.
func New(stripes int) Memory {
	return Memory{capacity: min(totalRuns/stripes, maxRuns), keys: keyRing{capacity: totalKeyBytes / stripes}}
}

// Add remembers that a key of a database was refused at now. id is a hash of both that clients cannot guess,
// and whose low bits differ within a stripe. If time runs backwards, the latest time counts.
func (m *Memory) Add(id uint64, db uint8, key []byte, now int64, reason policy.Reason, waitMs int64) {
	m.AddMany(id, db, key, now, reason, waitMs, 1)
}

// AddMany is Add for n refusals.
func (m *Memory) AddMany(id uint64, db uint8, key []byte, now int64, reason policy.Reason, waitMs, n int64) {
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
	shadow, wasShadow := reason == policy.ReasonShadow, r.reason == policy.ReasonShadow
	switch {
	case shadow && !wasShadow && r.denied > 0:
		return
	case wasShadow && !shadow:
		r.denied = 0
	}
	r.denied = uint32(min(int64(r.denied)+n, math.MaxUint32))
	r.reason, r.waitMs = reason, waitMs
}

// Of returns the runs of an id, the newest first, at most this many.
func (m *Memory) Of(id uint64, maxCount int) (all []Run) {
	for p := m.chainHead(id); p >= 0 && len(all) < maxCount; p = m.olderInChain(p) {
		if r := &m.runs[p]; r.id == id {
			all = append(all, r.toRun())
		}
	}
	return all
}

func (r *run) toRun() Run {
	return Run{int64(r.minute) * minute, int64(r.denied), r.reason, r.waitMs}
}

// Copy makes m a copy of from, in the memory of m. Find takes about a millisecond when a Memory is full,
// which is too long for decisions to wait. Copying it takes 40 µs.
func (m *Memory) Copy(from *Memory) {
	runs, index, ring := append(m.runs[:0], from.runs...), append(m.index[:0], from.index...), append(m.keys.ring[:0], from.keys.ring...)
	*m = *from
	m.runs, m.index, m.keys.ring = runs, index, ring
}

// Find calls f with the latest run of each key in a database that contains part, the newest first, until f
// returns false. Upper and lower case are the same for ASCII letters. The key is valid only during the call.
//
// Long keys are forgotten sooner than their runs. No key that was refused after since is missing.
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

// Since returns the time after which no refusal is missing. 0: none ever was.
func (m *Memory) Since() int64 { return m.since }

// Reset forgets everything and frees the space.
func (m *Memory) Reset() { *m = Memory{capacity: m.capacity, keys: keyRing{capacity: m.keys.capacity}} }

// newestPosition returns the position of the run that began last. There must be one.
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
		return -1 // overwritten
	}
	p -= back
	if p < 0 {
		p += len(m.runs)
	}
	return p
}

func (m *Memory) indexSlot(id uint64) *uint16 { return &m.index[id&uint64(len(m.index)-1)] }

// addRun adds r and returns its position. If all places are taken, it replaces the oldest run.
func (m *Memory) addRun(r run) (p int) {
	if len(m.runs) < m.capacity {
		if len(m.runs) == len(m.index) {
			m.grow()
		}
		m.runs = append(m.runs, r)
		p = len(m.runs) - 1
	} else {
		p = m.next
		// Other runs of that minute may be gone too, or be the next to go.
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

// grow makes room for twice as many runs.
func (m *Memory) grow() {
	capacity := max(minRuns, 2*len(m.runs))
	m.runs = append(make([]run, 0, capacity), m.runs...)
	m.index = make([]uint16, capacity)
	for p := range m.runs {
		m.linkIntoChain(p)
	}
}
