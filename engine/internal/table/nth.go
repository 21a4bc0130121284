package table

import "github.com/stint-dev/stint/engine/limit"

// NthLive returns the key of record n, from 0, among those that CountLive counts, or nil if there are fewer. It
// is valid until the next write.
func (t *Table) NthLive(now int64, n int) []byte {
	var v limit.Value
	for i := range t.slab.pages {
		p := &t.slab.pages[i]
		if p.least > now && n >= int(p.used) {
			n -= int(p.used)
			continue
		}
		for at := 0; at < int(p.carved)*p.size(); at += p.size() {
			rec := p.data[at:]
			if kindOf(rec) == limit.None {
				continue
			}
			t.read(rec, &v)
			if v.Expiry() > now {
				n--
				if n < 0 {
					return keyOf(rec)
				}
			}
		}
	}
	return nil
}
