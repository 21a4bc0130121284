package engine

import "slices"

// stripeSet has numbers of lock stripes, which are indexes into Keyspace.stripes. It is sorted and without duplicates:
// everybody locks stripes in ascending order, so there is no deadlock.
type stripeSet []uint16

func (s *stripeSet) has(n int) bool {
	_, found := slices.BinarySearch(*s, uint16(n))
	return found
}

func (s *stripeSet) add(n int) {
	if last := len(*s) - 1; last < 0 || (*s)[last] < uint16(n) {
		*s = append(*s, uint16(n))
	} else if at, found := slices.BinarySearch(*s, uint16(n)); !found {
		*s = slices.Insert(*s, at, uint16(n))
	}
}

func (ks *Keyspace) lockStripes(s stripeSet) {
	for _, n := range s {
		ks.stripes[n].mu.Lock()
	}
}

func (ks *Keyspace) unlockStripes(s stripeSet) {
	for _, n := range s {
		ks.stripes[n].mu.Unlock()
	}
}
