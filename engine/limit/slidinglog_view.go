package limit

// View makes v a copy-on-write view of g. v must be new or an earlier view. The view shares g's ring and stores new
// entries separately, so its cost depends on the changes made to it, not on the size of the log. g must not change
// while v is in use. If g is itself a view, v becomes a copy of that view. If g is nil, v is empty.
func (g *Log) View(v *Log) {
	if g == nil {
		g = &emptyLog
	}
	tail := v.tail[:0]
	if cap(tail) > maxReusedTail {
		tail = nil
	}
	if g.parent != nil {
		*v = *g
		v.tail = append(tail, g.tail...)
		return
	}
	*v = Log{ring: g.ring, head: g.head, n: g.n, base: g.base, digest: g.digest, parent: g, tail: tail}
}

// CopyTo makes dst, which must be a *Log, a copy-on-write view of g.
func (g *Log) CopyTo(dst Object) { g.View(dst.(*Log)) }

// maxReusedTail is the largest Log.tail buffer, in entries, that View reuses. Tails are usually short, but a refund
// can copy many entries.
const maxReusedTail = 16

// emptyLog is the parent of every view of a nil *Log. It is never modified.
var emptyLog Log

// applyToView is Apply for a view.
func (g *Log) applyToView(c LogChange) {
	if c.Drop > 0 {
		shared := g.n - len(g.tail)
		g.digest -= g.digestOfRange(0, c.Drop)
		g.base = g.entry(c.Drop - 1).Sum
		if c.Drop > shared {
			g.tail = g.tail[c.Drop-shared:]
		}
		g.n -= c.Drop
		// Do not wrap g.head around, because Changed derives the number of dropped entries from it. Log.entry wraps
		// an index once, which suffices because the index of a shared entry stays below 2·len(g.ring).
		g.head += c.Drop
	}
	g.popAndTrim(c)
	if c.Cost > 0 {
		sum := g.base
		if g.n > 0 {
			if last := g.entry(g.n - 1); last.At >= c.At {
				g.digest += entryDigest(last.At, c.Cost)
				g.makeTailWritable(1)
				g.entry(g.n - 1).Sum += uint64(c.Cost)
				return
			} else {
				sum = last.Sum
			}
		}
		g.tail = append(g.tail, LogEntry{At: c.At, Sum: sum + uint64(c.Cost)})
		g.n++
		g.digest += entryDigest(c.At, c.Cost)
	}
}

// makeTailWritable makes at least the newest k entries of a view writable, by copying shared entries into g.tail.
func (g *Log) makeTailWritable(k int) {
	shared := k - len(g.tail)
	if g.parent == nil || shared <= 0 {
		return
	}
	tail := append(g.tail, make([]LogEntry, shared)...)
	copy(tail[shared:], g.tail)
	for i := range shared {
		tail[i] = *g.entry(g.n - k + i)
	}
	g.tail = tail
}

// Changed returns how the view g differs from its parent log. drop and pop are the numbers of entries removed from
// the parent's oldest and newest end. kept is the number of entries still shared with the parent; the view's later
// entries are new or rewritten.
func (g *Log) Changed() (drop, pop, kept int) {
	kept = g.n - len(g.tail)
	if kept == 0 {
		// All of the parent's entries are gone, so it does not matter from which end they were removed.
		return g.parent.n, 0, 0
	}
	drop = g.head - g.parent.head
	return drop, g.parent.n - drop - kept, kept
}
