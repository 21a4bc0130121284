package limit

// View makes of v, which is new or an older view, a view of the log: the log as it
// is now, to be changed without changing this one. It shares the ring, and keeps
// what is new to itself, so that it costs the changes made to it, not the size of
// the log. The log must not change while v is used. The view of a view is a copy of it,
// that of a nil Log is empty.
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

// CopyTo makes dst, which is a Log, a view.
func (g *Log) CopyTo(dst Object) { g.View(dst.(*Log)) }

// maxReusedTail is for how many new entries a view keeps its memory. Only a refund writes many.
const maxReusedTail = 16

// emptyLog is what views of nil Logs are of. It is never written.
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
		// Without going around: from the difference Changed knows what has gone, and
		// no shared entry is more than one turn of the ring away.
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

// makeTailWritable makes the newest k entries of a view, or more, ones that can be written: those
// that are shared are copied.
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

// Changed is what was done to the log that this is a view of: of its n entries
// the oldest drop and the newest pop are gone, and the view's entries from kept on
// are new.
func (g *Log) Changed() (drop, pop, kept int) {
	kept = g.n - len(g.tail)
	if kept == 0 {
		// Which end they went from makes no difference.
		return g.parent.n, 0, 0
	}
	drop = g.head - g.parent.head
	return drop, g.parent.n - drop - kept, kept
}
