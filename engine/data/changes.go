package data

import (
	"encoding/binary"
	"fmt"
)

// spliceRows records change c at position s, and then applies or defers it. All row changes go through this method.
func (v *Value) spliceRows(s position, c change) {
	c.rank = s.rank
	v.recordChange(c)
	if v.ordered && c.remove != c.n {
		v.updatePositions(&c)
	}
	if v.defersChanges() {
		v.deferChange(c)
	} else {
		v.applyToPages(s, c)
	}
}

// applyToPages applies c to the tree and the index. No change may be pending.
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

// maxRunBytes is the maximum expanded size of a run of equal elements. Larger runs are written element by element.
const maxRunBytes = 64 << 20

// recordChange appends c to v.Changes if v.Record is set. The encoding is the rank, the number of rows to remove
// and the byte length of the new rows (all uvarints), then the new rows. If the last two numbers are both 0, a run
// of equal rows follows instead: the repeat count, the length of the row, and the row.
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

// Apply replays changes that were recorded on a value with the same contents as v.
func (v *Value) Apply(changes []byte) {
	for len(changes) > 0 {
		c, rest, _ := decodeChange(changes)
		c.n = v.rows.layout.countRows(c.b)
		v.applyPendingIfNeeded()
		v.spliceRows(v.seek(c.rank), c)
		changes = rest
	}
}

// CanApply returns nil if the changes are valid for Apply, and otherwise an error that wraps ErrDamaged.
func (v *Value) CanApply(changes []byte) error {
	if v.Type == String && len(changes) > 0 {
		return fmt.Errorf("%w: cannot apply a row change to a string", ErrDamaged)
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
			return fmt.Errorf("%w: invalid run-length encoded change (repeat count %d)", ErrDamaged, c.times)
		}
		if c.rank > have || c.remove > have-c.rank {
			return fmt.Errorf("%w: change of %d rows at rank %d is out of range for a value of %d rows", ErrDamaged, c.remove, c.rank, have)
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
	n            int    // number of rows in b
	times        int    // copies of b to insert; if above 1, the change is a run and remove is 0
}

// decodeChange decodes the first change in the output of recordChange. It does not set c.n.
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
