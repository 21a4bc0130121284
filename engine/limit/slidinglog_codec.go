package limit

// Append encodes the number of entries, followed by each entry's time, as a delta from the previous entry (unix ns
// for the first), and its cost. All numbers are varints.
func (g *Log) Append(dst []byte) []byte {
	n := g.Len()
	dst = appendUvarint(dst, int64(n))
	if n == 0 {
		return dst
	}
	before := LogEntry{Sum: g.base}
	for i := range n {
		e := *g.entry(i)
		dst = appendUvarint(dst, e.At-before.At)
		dst = appendUvarint(dst, int64(e.Sum-before.Sum))
		before = e
	}
	return dst
}

// Decode reads the output of Append into g, which must be new.
func (g *Log) Decode(b []byte) (rest []byte, err error) {
	d := decoder{b: b}
	n := d.readUvarint()
	// Each entry takes at least two bytes. Checking this keeps a short input from causing a large allocation.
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
