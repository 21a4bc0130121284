//go:build integration && !race

package engine

import (
	"net/netip"
	"strconv"
	"strings"
	"testing"

	"github.com/stint-dev/stint/engine/limit"
)

// The bound is a sum of estimates, so this test compares it with the memory of the tables.
func TestTheBoundOfReceiptsIsInBytes(t *testing.T) {
	const bound = 1 << 20
	long := strings.Repeat("k", 4070)
	reset := func(prefix string) func(s *site, tx *Tx, id string) error {
		return func(s *site, tx *Tx, id string) error {
			defer tx.Delete(apiKey(prefix + id))
			return tx.Decide(new(s.request(tx, prefix+id, "", 1)), limit.Consume)
		}
	}
	for name, c := range map[string]struct {
		stripes  int
		requests int
		send     func(s *site, tx *Tx, id string) error
	}{
		"receipts": {4, 20000, func(s *site, tx *Tx, id string) error {
			return tx.Decide(new(s.request(tx, "k", id, 1)), limit.Consume)
		}},
		"limits": {4, 14000, func(s *site, tx *Tx, id string) error {
			r := s.request(tx, "k", id, 0)
			r.Policy = new(parsed(t, "fixed-window 1"+id+" 1d"))
			return tx.DecideInline(&r, limit.Consume)
		}},
		"networks": {4, 5000, func(s *site, tx *Tx, id string) error {
			s.from = netip.MustParsePrefix("1111:2222:3333:4444:5555:6666:7777:8888/128")
			return tx.Decide(new(s.request(tx, long[:500], id, 1)), limit.Consume)
		}},
		"resets": {4, 24000, reset("{a}")},
		// Only 190 of these fit, three to a page. Among several stripes, the random hash would decide how many pages
		// have holes, since a stripe whose share has shrunk keeps its pages.
		"long resets": {1, 600, reset("{a}" + long)},
	} {
		for _, way := range []string{"direct", "replicated"} {
			t.Run(name+"/"+way, func(t *testing.T) {
				s := newSiteWith(t, way, Options{Shards: c.stripes, Track: true, MaxMemory: 8 * bound})
				s.setPolicy("fixed-window 1000000 1d")
				s.override("1111:2222:3333:4444:5555:6666:7777:8880/124", "1000000 1h")
				s.take("first", "a", 1, ReasonOK)
				for batch := range c.requests / 4 {
					s.now += 1000
					s.must(func(tx *Tx) (err error) {
						for i := 0; i < 4 && err == nil; i++ {
							err = c.send(s, tx, strconv.Itoa(4*batch+i))
						}
						return err
					})
				}
				n, onlyMarks := s.ks.ReceiptStats(), strings.HasSuffix(name, "resets")
				if (n.EvictedOpen == 0) != onlyMarks {
					t.Errorf("%+v: marks must displace only one another, and receipts must displace receipts", n)
				}
				// Each stripe has a page that is partly filled, and a spare one, for receipts and for marks.
				if n.Memory > bound+int64(c.stripes)*48<<10 || n.Memory < bound/2 || s.ks.UsedMemory() > bound/4 {
					t.Errorf("%+v, and %d bytes of keys", n, s.ks.UsedMemory())
				}
				s.checkCopy()
			})
		}
	}
}
