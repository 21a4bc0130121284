package limit

// maxLeaseExpiry is the latest a lease can run out, unix ns.
const maxLeaseExpiry = MaxTime + MaxPeriod

// Append appends the leases as varints: how many there are, then for each,
// in canonical order, the time since the one before runs out (the first: unix ns),
// its cost, the length of its id, and the id.
func (g *Leases) Append(dst []byte) []byte {
	dst = appendInt(dst, int64(g.Len()))
	before := int64(0)
	for i := range g.Len() {
		c := g.at(i)
		dst = appendInt(dst, c.expiry()-before)
		dst = appendInt(dst, c.cost())
		dst = appendInt(dst, int64(len(c.id())))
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
	n := d.int()
	if d.bad || n > MaxLeases {
		return nil, errShort
	}
	// The first time through finds the longest id, and that there are so many
	// leases as is said.
	ahead, width := d, 0
	expiry, id := int64(0), []byte(nil)
	for range n {
		e, _, next := ahead.lease(expiry)
		if ahead.bad || !leaseBefore(expiry, id, e, next) {
			return nil, errShort
		}
		expiry, id = e, next
		width = max(width, len(id))
	}
	g.resize(int(n), width)
	expiry = 0
	for range n {
		var cost int64
		expiry, cost, id = d.lease(expiry)
		g.push(id, cost, expiry)
	}
	return d.end()
}

// lease reads one lease; the one before it runs out at before.
func (d *decoder) lease(before int64) (expiry, cost int64, id []byte) {
	step, cost, n := d.int(), d.int(), d.int()
	if step > maxLeaseExpiry-before || n > MaxLeaseID || n > int64(len(d.b)) {
		d.bad = true
		return 0, 0, nil
	}
	id, d.b = d.b[:n], d.b[n:]
	return before + step, cost, id
}
