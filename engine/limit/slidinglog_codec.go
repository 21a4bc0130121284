package limit

// Append appends the log as varints: how many entries there are, then for each the time since
// the one before (the first: unix ns) and its cost.
func (g *Log) Append(dst []byte) []byte {
	n := g.Len()
	dst = appendUvarint(dst, int64(n))
	before := int64(0)
	for i := range n {
		at, cost := g.At(i)
		dst = appendUvarint(dst, at-before)
		dst = appendUvarint(dst, cost)
		before = at
	}
	return dst
}

// Decode reads what Append wrote into a new log.
func (g *Log) Decode(b []byte) (rest []byte, err error) {
	d := decoder{b: b}
	n := d.readUvarint()
	// An entry takes two bytes at least, so that a few bytes cannot ask for
	// much memory.
	if n > MaxLogEntries || n > int64(len(d.b)/2) {
		return nil, errMalformed
	}
	*g = Log{ring: make([]LogEntry, max(int(n), minEntries)), n: int(n)}
	at, sum := int64(0), uint64(0)
	for i := range g.n {
		step, cost := d.readUvarint(), d.readUvarint()
		if d.failed || step > MaxTime-at {
			return nil, errMalformed
		}
		at += step
		sum += uint64(cost)
		g.digest += entryDigest(at, cost)
		g.ring[i] = LogEntry{At: at, Sum: sum}
	}
	return d.finish()
}
