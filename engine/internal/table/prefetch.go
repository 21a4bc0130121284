package table

import (
	"math/bits"

	"github.com/stint-dev/stint/engine/limit"
)

// A lookup is a chain of dependent loads: the index line, the record and, for a sliding log, three more. Cache
// misses of different chains overlap only if the loads are few instructions apart. So the functions here follow
// many chains together, with one short loop for each level. They return the sum of what they have loaded, which the
// caller must store, or the compiler may drop the loads.

// Probe describes an upcoming lookup, for Prefetch.
type Probe struct {
	Table *Table // may be nil
	Hash  uint64

	line  *indexLine
	slot  []byte // the likely record, or else the slot that an insert would probably get; may be nil
	found bool   // slot holds a record
}

// MaxProbes is the maximum number of probes in one call of Prefetch.
const MaxProbes = 32

// Prefetch loads what reading and writing the key of each probe will need into the CPU cache.
func Prefetch(probes []Probe) (sum uint64) {
	sum = prefetchLines(probes)
	hasObjects := false
	for i := range probes {
		if p := &probes[i]; p.line != nil {
			p.followLine()
			hasObjects = hasObjects || len(p.Table.objects) > 0
		}
	}
	for i := range probes {
		if p := &probes[i]; len(p.slot) > 0 {
			sum += p.line[0] + uint64(p.slot[0]+p.slot[len(p.slot)-1]) // a slot may span two cache lines
			if l := &p.Table.limits; l.used > 0 {
				sum += uint64(l.limitAt(l.last).A)
			}
		}
	}
	if hasObjects {
		sum += prefetchLogsOfProbes(probes)
	}
	return sum
}

// prefetchLines finds and loads the home line of each probe.
func prefetchLines(probes []Probe) (sum uint64) {
	for i := range probes {
		if p := &probes[i]; p.Table != nil {
			s := p.Table.index.segmentFor(uint32(p.Hash))
			p.line = s.lineAt(s.homeLine(uint32(p.Hash)))
		}
	}
	for i := range probes {
		if p := &probes[i]; p.line != nil {
			sum += p.line[0]
		}
	}
	return sum
}

// prefetchLinesForRemoval is like prefetchLines, but also loads the line after a full one, from which an entry may
// move back.
func prefetchLinesForRemoval(probes []Probe) (sum uint64) {
	sum = prefetchLines(probes)
	for i := range probes {
		probes[i].skipFullLine()
	}
	for i := range probes {
		sum += probes[i].line[0]
	}
	return sum
}

// skipFullLine advances p.line from the home line to the next one, if the home line is full.
func (p *Probe) skipFullLine() {
	if p.line.isFull() {
		s := p.Table.index.segmentFor(uint32(p.Hash))
		p.line = s.lineAt(s.nextLine(s.homeLine(uint32(p.Hash))))
	}
}

// followLine sets p.slot. If a lookup would continue past the home line, it also advances p.line.
func (p *Probe) followLine() {
	t, hash := p.Table, uint32(p.Hash)
	m := p.line.matchHash(hash)
	if ref := Ref(p.line[bits.TrailingZeros32(m)%lineWords]); m != 0 && ref != NoRef {
		p.slot = t.slab.slot(ref)[:t.slab.pages[ref>>refBits].slotSize()]
		p.found = true
		return
	}
	p.slot, p.found = t.slab.nextFreeSlot(), false
	p.skipFullLine()
}

func prefetchLogsOfProbes(probes []Probe) uint64 {
	var logs logGroup
	for i := range probes {
		if p := &probes[i]; p.found {
			logs.add(p.Table, p.slot)
		}
	}
	return logs.prefetch()
}

// logGroup collects up to MaxProbes sliding logs, to prefetch them together.
type logGroup struct {
	objects [MaxProbes]*limit.Object
	n       int
}

// add adds the record's sliding log, if it has one.
func (g *logGroup) add(t *Table, rec []byte) {
	if kindOf(rec) == limit.KindLog {
		g.objects[g.n] = &t.objects[uint32(stateWord(rec, 0))]
		g.n++
	}
}

func (g *logGroup) prefetch() uint64 {
	var logs [MaxProbes]*limit.Log
	for i, object := range g.objects[:g.n] {
		logs[i], _ = (*object).(*limit.Log)
	}
	return limit.PrefetchLogs(logs[:g.n])
}

// scanWindow is the part of a page whose sliding logs were prefetched last.
type scanWindow struct{ page, begin, end int }

// prefetchForScan must be called before a scan reads the slot at offset at of page n. Every MaxProbes slots, it
// prefetches the sliding logs of the following ones. A scan that skips the slots without some flags passes these.
func (t *Table) prefetchForScan(n, at int, flags uint8) {
	if w := &t.scanned; len(t.objects) > 0 && (n != w.page || at < w.begin || at >= w.end) {
		t.prefetchLogsInPage(n, at, flags)
	}
}

func (t *Table) prefetchLogsInPage(n, at int, flags uint8) {
	p := &t.slab.pages[n]
	size := p.slotSize()
	t.scanned = scanWindow{page: n, begin: at, end: min(at+MaxProbes*size, int(p.carved)*size)}
	var logs logGroup
	for ; at < t.scanned.end; at += size {
		if rec := p.data[at:]; rec[offFlags]&flags == flags {
			logs.add(t, rec)
		}
	}
	t.sink += logs.prefetch()
}
