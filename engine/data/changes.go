package data

import (
	"encoding/binary"
	"fmt"
)

// spliceRows makes every change of rows. The spot gives the change its rank.
func (v *Value) spliceRows(s position, c change) {
	c.rank = s.rank
	v.recordChange(c)
	if v.defersChanges() {
		v.deferChange(c)
	} else {
		v.applyToPages(s, c)
	}
}

// applyToPages changes the pages. No change may be pending.
func (v *Value) applyToPages(s position, c change) {
	v.borrowed = false
	digest := v.rows.digestAfter(&c)
	if c.remove > 0 {
		v.removeFromIndex(s.rank, c.remove)
		v.rows.remove(s, c.remove)
		if c.n > 0 {
			s = v.rows.seek(s.rank)
		}
	}
	if c.n > 0 {
		v.rows.insert(s, c.n, c.b, c.times)
		if v.index.node != nil {
			v.addToIndex(c.b)
		} else {
			v.buildIndex()
		}
	}
	if digest != 0 && v.rows.node != nil {
		v.rows.digest.Store(digest)
	}
}

// RunsLevel is the lowest engine.FormatLevel with runs in changes.
const RunsLevel = 3

// maxRunBytes is the most bytes of a run. Longer ones are written as single elements.
const maxRunBytes = 64 << 20

// recordChange appends a change: the rank, how many rows to remove, the length of the new rows (all uvarints), and the new
// rows. If it would remove and add nothing, it is a run: the number of equal rows follows, then the length and the
// bytes of one.
func (v *Value) recordChange(c change) {
	if !v.Record {
		return
	}
	v.Changes = binary.AppendUvarint(v.Changes, uint64(c.rank))
	v.Changes = binary.AppendUvarint(v.Changes, uint64(c.remove))
	if c.times > 1 {
		v.Changes = binary.AppendUvarint(append(v.Changes, 0), uint64(c.times))
	}
	v.Changes = appendText(v.Changes, c.b)
}

// Apply makes the changes that an equal value has recorded.
func (v *Value) Apply(changes []byte) {
	for len(changes) > 0 {
		c, rest, _ := decodeChange(changes)
		c.n = v.rows.layout.countRows(c.b)
		v.applyPendingIfNeeded()
		v.spliceRows(v.seek(c.rank), c)
		changes = rest
	}
}

// CanApply reports whether Apply can make the changes. Errors wrap ErrDamaged.
func (v *Value) CanApply(changes []byte) error {
	if v.Type == String && len(changes) > 0 {
		return fmt.Errorf("%w: a change of rows in a string", ErrDamaged)
	}
	have := v.Len()
	for len(changes) > 0 {
		c, rest, ok := decodeChange(changes)
		if !ok {
			return errTruncated
		}
		n, err := v.rows.layout.validateRows(c.b)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		if c.times != 1 && (v.Type != List || n != 1 || c.times < 1 || c.times > maxRunBytes/len(c.b)) {
			return fmt.Errorf("%w: an impossible run", ErrDamaged)
		}
		if c.rank > have || c.remove > have-c.rank {
			return fmt.Errorf("%w: a change of rows that are not there", ErrDamaged)
		}
		have += n*c.times - c.remove
		changes = rest
	}
	return nil
}

// change replaces some rows with others.
type change struct {
	rank, remove int
	b            []byte // the new rows
	n            int    // how many rows b is
	times        int    // how often they are inserted. Above 1 it is a run, which removes nothing
}

// decodeChange splits off the first change that note has written. It does not count the new rows.
func decodeChange(changes []byte) (c change, rest []byte, ok bool) {
	var numbers [3]uint64
	for i := range numbers {
		numbers[i], changes, ok = uvarint(changes)
		if !ok {
			return c, nil, false
		}
	}
	c.rank, c.remove, c.times = int(numbers[0]), int(numbers[1]), 1
	size := numbers[2]
	if size == 0 && c.remove == 0 {
		var times uint64
		if times, changes, ok = uvarint(changes); !ok {
			return c, nil, false
		}
		c.times = int(times)
		if size, changes, ok = uvarint(changes); !ok {
			return c, nil, false
		}
	}
	if size > uint64(len(changes)) {
		return c, nil, false
	}
	c.b = changes[:size]
	return c, changes[size:], true
}
