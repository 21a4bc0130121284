package limit

// maxLeaseExpiry is the latest a lease can run out, unix ns.
const maxLeaseExpiry = MaxTime + MaxPeriod

// Append appends the leases as varints: how many there are, then for each,
// in canonical order, the time since the one before runs out (the first: unix ns),
// its cost, the length of its id, and the id.
func (g *Leases) Append(dst []byte) []byte {
	dst = appendUvarint(dst, int64(g.Len()))
	before := int64(0)
	for i := range g.Len() {
		c := g.cellAt(i)
		dst = appendUvarint(dst, c.expiry()-before)
		dst = appendUvarint(dst, c.cost())
		dst = appendUvarint(dst, int64(len(c.id())))
		dst = append(dst, c.id()...)
		before = c.expiry()
	}
	return dst
}

// Decode reads what Append wrote into new leases, and nothing that is not in canonical
// order. Whether an id is there twice is left to Valid. It allocates at most 37
// bytes for each byte that it reads: many short ids beside a long one.
func (g *Leases) Decode(b []byte) (rest []byte, err error) {
	d := decoder{b: b}
	n := d.readUvarint()
	if d.failed || n > MaxLeases {
		return nil, errMalformed
	}
	// The first time through finds the longest id, and that there are so many
	// leases as is said.
	firstPass, width := d, 0
	expiry, id := int64(0), []byte(nil)
	for range n {
		e, _, next := firstPass.readLease(expiry)
		if firstPass.failed || !leaseLess(expiry, id, e, next) {
			return nil, errMalformed
		}
		expiry, id = e, next
		width = max(width, len(id))
	}
	g.resize(int(n), width)
	expiry = 0
	for range n {
		var cost int64
		expiry, cost, id = d.readLease(expiry)
		g.appendLease(id, cost, expiry)
	}
	return d.finish()
}

// readLease reads one lease; the one before it runs out at before.
func (d *decoder) readLease(prevExpiry int64) (expiry, cost int64, id []byte) {
	step, cost, n := d.readUvarint(), d.readUvarint(), d.readUvarint()
	if step > maxLeaseExpiry-prevExpiry || n > MaxLeaseID || n > int64(len(d.b)) {
		d.failed = true
		return 0, 0, nil
	}
	id, d.b = d.b[:n], d.b[n:]
	return prevExpiry + step, cost, id
}
