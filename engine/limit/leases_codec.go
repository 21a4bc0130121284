package limit

// maxLeaseExpiry is the latest possible expiry of a lease, in unix ns.
const maxLeaseExpiry = MaxTime + MaxPeriod

// Append encodes the number of leases, followed by each lease in canonical order: its expiry as a delta from the
// previous expiry (unix ns for the first lease), its cost, the length of its ID, and the ID. All numbers are
// varints.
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

// Decode reads the output of Append into g, which must be new. It rejects leases that are not in canonical order,
// but leaves the check for duplicate IDs to Valid. It allocates at most 37 bytes per input byte; the worst case is
// many short IDs and one long ID.
func (g *Leases) Decode(b []byte) (rest []byte, err error) {
	d := decoder{b: b}
	n := d.readUvarint()
	if d.failed || n > MaxLeases {
		return nil, errMalformed
	}
	// The first pass finds the longest ID, and verifies that the input really holds n leases.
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

// readLease reads one lease, whose expiry is encoded as a delta from prevExpiry.
func (d *decoder) readLease(prevExpiry int64) (expiry, cost int64, id []byte) {
	step, cost, n := d.readUvarint(), d.readUvarint(), d.readUvarint()
	if step > maxLeaseExpiry-prevExpiry || n > MaxLeaseID || n > int64(len(d.b)) {
		d.failed = true
		return 0, 0, nil
	}
	id, d.b = d.b[:n], d.b[n:]
	return prevExpiry + step, cost, id
}
