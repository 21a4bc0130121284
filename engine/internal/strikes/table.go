package strikes

// Counts uses its own hash table, because a Go map never shrinks and does not report its memory use.

// chainHead returns the start of the chain for an id.
func (c *Counts) chainHead(id uint64) *uint16 { return &c.buckets[id&uint64(len(c.buckets)-1)] }

// find returns the index of the entry for id, or −1.
func (c *Counts) find(id uint64) int {
	if len(c.buckets) == 0 {
		return -1
	}
	i := int(*c.chainHead(id)) - 1
	for i >= 0 && c.entries[i].id != id {
		i = int(c.entries[i].next) - 1
	}
	return i
}

// insert adds an empty entry for a new id, and returns its index. The table must have fewer than maxEntries
// entries.
func (c *Counts) insert(id uint64) int {
	if len(c.entries) == cap(c.entries) {
		c.resize(max(minBuckets, 2*len(c.buckets)))
	}
	c.entries = append(c.entries, entry{id: id})
	i := len(c.entries) - 1
	c.linkIntoChain(i)
	return i
}

// linkIntoChain puts an entry at the front of its chain.
func (c *Counts) linkIntoChain(i int) {
	b := c.chainHead(c.entries[i].id)
	c.entries[i].next = *b
	*b = uint16(i + 1)
}

// removeEntry removes an entry and moves the last one into its place.
func (c *Counts) removeEntry(i int) {
	*c.findLinkTo(i) = c.entries[i].next
	last := len(c.entries) - 1
	if i != last {
		*c.findLinkTo(last) = uint16(i + 1)
		c.entries[i] = c.entries[last]
	}
	c.entries = c.entries[:last]
}

// findLinkTo returns the link that points to entry i: the chain's head, or the previous entry's next field.
func (c *Counts) findLinkTo(i int) *uint16 {
	l := c.chainHead(c.entries[i].id)
	for int(*l) != i+1 {
		l = &c.entries[*l-1].next
	}
	return l
}

// resize rebuilds the table with the given number of buckets, and capacity for as many entries, up to maxEntries.
func (c *Counts) resize(buckets int) {
	c.entries = append(make([]entry, 0, min(buckets, maxEntries)), c.entries...)
	c.buckets = make([]uint16, buckets)
	for i := range c.entries {
		c.linkIntoChain(i)
	}
}
