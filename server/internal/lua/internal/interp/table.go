package interp

import "math/bits"

// Table is a Lua table. list is the array part, and nodes is the hash part. Colliding keys are chained within
// nodes.
//
// Keys are placed and tables grow as in Lua 5.1, because scripts can observe the layout. It determines the order of
// pairs(t), and the value of #t for an array with holes. See Ierusalimschy, de Figueiredo, Celes, "The
// Implementation of Lua 5.0", section 4.
type Table struct {
	list  []Value // values of the keys 1 … len(list); some may be nil
	nodes []node  // length is 0 or a power of two
	free  int     // the search for a free node continues below this index

	meta     Value // metatable, or nil
	readOnly bool
}

type node struct {
	key, val Value // a key whose value is nil counts as absent, but stays in its node
	next     int32 // relative index of the next node in the collision chain; 0 ends the chain
}

// The memory charged for a table, an array element and a hash node, in bytes.
const (
	tableBytes = 96
	valueBytes = 16
	nodeBytes  = 40
)

// maxListBits limits the array part of a table to 2^maxListBits elements.
const maxListBits = 26

// NewTable creates a table with capacity for listSize array elements and hashSize other keys.
func (m *Machine) NewTable(listSize, hashSize int) Value {
	m.Take(tableBytes)
	if m.usedTables == len(m.Tables) {
		m.Tables = append(m.Tables, Table{})
	}
	t := &m.Tables[m.usedTables]
	t.meta, t.readOnly = Value{}, false
	t.list, t.nodes = t.list[:0], t.nodes[:0]
	m.usedTables++
	if listSize > 0 {
		m.resizeList(t, listSize)
	}
	if hashSize > 0 {
		m.resizeNodes(t, hashSize)
	}
	return Value{KindTable, uint64(m.usedTables - 1)}
}

// resizeList sets the length of the array part to n. New elements are nil.
func (m *Machine) resizeList(t *Table, n int) {
	m.Take((n - len(t.list)) * valueBytes)
	if n > cap(t.list) {
		m.tableCapacityBytes += (n - cap(t.list)) * valueBytes
		grown := make([]Value, n)
		copy(grown, t.list)
		t.list = grown
		return
	}
	old := len(t.list)
	t.list = t.list[:n]
	if n > old {
		clear(t.list[old:])
	}
}

// resizeNodes clears the hash part and resizes it to n nodes, rounded up to a power of two.
func (m *Machine) resizeNodes(t *Table, n int) {
	if n > 0 {
		n = 1 << bits.Len(uint(n-1))
	}
	m.Take((n - len(t.nodes)) * nodeBytes)
	if n > cap(t.nodes) {
		m.tableCapacityBytes += (n - cap(t.nodes)) * nodeBytes
		t.nodes = make([]node, n)
	} else {
		t.nodes = t.nodes[:n]
		clear(t.nodes)
	}
	t.free = n
}

// hashString hashes a string for use as a table key.
func hashString[T string | []byte](s T) uint32 {
	h := uint32(len(s))
	step := len(s)>>5 + 1 // a long string is only sampled
	for i := len(s); i >= step; i -= step {
		h ^= h<<5 + h>>2 + uint32(s[i-1])
	}
	return h
}

// mainPosition returns the index of the node that key hashes to.
func (m *Machine) mainPosition(t *Table, key Value) int {
	switch key.Kind {
	case KindString:
		return int(hashString(m.Bytes(key)) & uint32(len(t.nodes)-1))
	case KindNumber:
		if key.Float() == 0 {
			return 0
		}
		return int((uint32(key.Bits) + uint32(key.Bits>>32)) % uint32((len(t.nodes)-1)|1))
	case KindFalse:
		return 0
	case KindTrue:
		return 1 & (len(t.nodes) - 1)
	}
	return int(key.Bits % uint64((len(t.nodes)-1)|1))
}

// listIndex returns key as a 1-based array index, or 0 if key is not an integer from 1 to 2^maxListBits.
func listIndex(key Value) int {
	if key.Kind == KindNumber {
		if f := key.Float(); f >= 1 && f <= 1<<maxListBits {
			if i := int(f); float64(i) == f {
				return i
			}
		}
	}
	return 0
}

// Equal compares two values without metatables.
func (m *Machine) Equal(a, b Value) bool {
	if a.Kind != b.Kind {
		return false
	}
	switch a.Kind {
	case KindNumber:
		return a.Float() == b.Float()
	case KindString:
		return a.Bits == b.Bits || string(m.Bytes(a)) == string(m.Bytes(b))
	}
	return a.Bits == b.Bits
}

// findNode returns the index of key in t.nodes, or -1.
func (m *Machine) findNode(t *Table, key Value) int {
	if len(t.nodes) == 0 {
		return -1
	}
	for i := m.mainPosition(t, key); ; i += int(t.nodes[i].next) {
		n := &t.nodes[i]
		if m.Equal(n.key, key) {
			return i
		}
		if n.next == 0 {
			return -1
		}
	}
}

// findStringNode is like findNode, for a string key with a precomputed hash.
func (m *Machine) findStringNode(t *Table, key Value, hash uint32) int {
	if len(t.nodes) == 0 {
		return -1
	}
	for i := int(hash & uint32(len(t.nodes)-1)); ; i += int(t.nodes[i].next) {
		n := &t.nodes[i]
		if n.key.Kind == KindString && (n.key.Bits == key.Bits || string(m.Bytes(n.key)) == string(m.Bytes(key))) {
			return i
		}
		if n.next == 0 {
			return -1
		}
	}
}

// rawGet returns the value under a key, or nil.
func (m *Machine) rawGet(t *Table, key Value) Value {
	if i := listIndex(key); i > 0 && i <= len(t.list) {
		return t.list[i-1]
	}
	if i := m.findNode(t, key); i >= 0 {
		return t.nodes[i].val
	}
	return Value{}
}

// rawGetString is like rawGet, for a string key with a precomputed hash.
func (m *Machine) rawGetString(t *Table, key Value, hash uint32) Value {
	if i := m.findStringNode(t, key, hash); i >= 0 {
		return t.nodes[i].val
	}
	return Value{}
}

// Item returns t[i] without consulting the metatable.
func (m *Machine) Item(t *Table, i int) Value {
	if i >= 1 && i <= len(t.list) {
		return t.list[i-1]
	}
	return m.rawGet(t, Number(float64(i)))
}

// Set stores a value. The key must not be nil or NaN.
func (m *Machine) Set(t *Table, key, v Value) {
	if i := listIndex(key); i > 0 && i <= len(t.list) {
		t.list[i-1] = v
		return
	}
	if i := m.findNode(t, key); i >= 0 {
		t.nodes[i].val = v
		return
	}
	m.insertNewKey(t, key, v) // insert even a nil value, so that the table is rehashed at the same point as in Lua
}

// rawSetInt stores t[i] = v without consulting the metatable.
func (m *Machine) rawSetInt(t *Table, i int, v Value) {
	if i >= 1 && i <= len(t.list) {
		t.list[i-1] = v
		return
	}
	m.Set(t, Number(float64(i)), v)
}

func (m *Machine) insertNewKey(t *Table, key, v Value) {
	if len(t.nodes) == 0 {
		m.rehash(t, key)
		m.Set(t, key, v)
		return
	}
	home := m.mainPosition(t, key)
	if t.nodes[home].val.Kind != KindNil {
		free := t.free - 1
		for free >= 0 && t.nodes[free].key.Kind != KindNil {
			free--
		}
		t.free = free
		if free < 0 {
			t.free = 0
			m.rehash(t, key)
			m.Set(t, key, v)
			return
		}
		there := &t.nodes[home]
		if other := m.mainPosition(t, there.key); other != home {
			// The colliding key is not in its main position, so move it to the free node.
			before := other
			for before+int(t.nodes[before].next) != home {
				before += int(t.nodes[before].next)
			}
			t.nodes[before].next = int32(free - before)
			t.nodes[free] = *there
			if there.next != 0 {
				t.nodes[free].next = int32(home + int(there.next) - free)
			}
			*there = node{}
		} else {
			// The colliding key is in its main position, so put the new key in the free node, next in the chain.
			if there.next != 0 {
				t.nodes[free].next = int32(home + int(there.next) - free)
			}
			there.next = int32(free - home)
			home = free
		}
	}
	t.nodes[home].key, t.nodes[home].val = key, v
}

// rehash resizes t to fit its keys and newKey. The size of the array part becomes the largest power of two that
// would be more than half full. The remaining keys go to the hash part.
func (m *Machine) rehash(t *Table, newKey Value) {
	m.Work(len(t.list)>>3 + len(t.nodes))
	var count [maxListBits + 1]int // count[i] is the number of integer keys n with 2^(i-1) < n ≤ 2^i
	total, whole := 0, 0
	add := func(key Value) {
		total++
		if i := listIndex(key); i > 0 {
			count[bits.Len(uint(i-1))]++
			whole++
		}
	}
	for i := range t.list {
		if t.list[i].Kind != KindNil {
			total++
			whole++
			count[bits.Len(uint(i))]++
		}
	}
	for i := range t.nodes {
		if t.nodes[i].val.Kind != KindNil {
			add(t.nodes[i].key)
		}
	}
	add(newKey)
	size, within := 0, 0
	for i, sum := 0, 0; i <= maxListBits && 1<<i/2 < whole; i++ {
		sum += count[i]
		if count[i] > 0 && sum > 1<<i/2 {
			size, within = 1<<i, sum
		}
		if sum == whole {
			break
		}
	}
	m.resizeTable(t, size, total-within)
}

// resizeTable resizes the array part and the hash part of t, and reinserts the displaced keys.
func (m *Machine) resizeTable(t *Table, listSize, hashSize int) {
	m.rehashBuf = append(m.rehashBuf[:0], t.nodes...)
	moving := m.rehashBuf
	oldList := len(t.list)
	if listSize > oldList {
		m.resizeList(t, listSize)
	}
	m.resizeNodes(t, hashSize)
	if listSize < oldList {
		rest := t.list[listSize:oldList]
		t.list = t.list[:listSize]
		for i, v := range rest {
			if v.Kind != KindNil {
				m.Set(t, Number(float64(listSize+i+1)), v)
			}
		}
	}
	for i := len(moving) - 1; i >= 0; i-- {
		if n := &moving[i]; n.val.Kind != KindNil {
			m.Set(t, n.key, n.val)
		}
	}
}

// tableLength returns the result of Lua's # operator: an n such that t[n] exists and t[n+1] does not.
func (m *Machine) tableLength(t *Table) int {
	high := len(t.list)
	if high > 0 && t.list[high-1].Kind == KindNil {
		low := 0
		for high-low > 1 {
			if mid := (low + high) / 2; t.list[mid-1].Kind == KindNil {
				high = mid
			} else {
				low = mid
			}
		}
		return low
	}
	if len(t.nodes) == 0 {
		return high
	}
	low := high
	high++
	for m.Item(t, high).Kind != KindNil {
		low = high
		high *= 2
		if high > 1<<31-1 {
			// The doubled index no longer fits in an int32, so fall back to a linear scan.
			for low = 1; m.Item(t, low).Kind != KindNil; low++ {
				m.Work(1)
			}
			return low - 1
		}
	}
	for high-low > 1 {
		if mid := (low + high) / 2; m.Item(t, mid).Kind == KindNil {
			high = mid
		} else {
			low = mid
		}
	}
	return low
}

// cursorAfterKey returns the cursor at which Table.From resumes iterating after key. A nil key yields 0, the start
// of the table. ok is false if the key does not exist.
func (m *Machine) cursorAfterKey(t *Table, key Value) (cursor int, ok bool) {
	if key.Kind == KindNil {
		return 0, true
	}
	if i := listIndex(key); i > 0 && i <= len(t.list) {
		return i, true
	}
	i := m.findNode(t, key)
	return len(t.list) + i + 1, i >= 0
}

// From iterates over t. It returns the first key and value at or after cursor, and the cursor for the next call. At
// the end of the table, the key is nil.
func (t *Table) From(cursor int) (key, v Value, after int) {
	for ; cursor < len(t.list); cursor++ {
		if t.list[cursor].Kind != KindNil {
			return Number(float64(cursor + 1)), t.list[cursor], cursor + 1
		}
	}
	for i := cursor - len(t.list); i < len(t.nodes); i++ {
		if t.nodes[i].val.Kind != KindNil {
			return t.nodes[i].key, t.nodes[i].val, len(t.list) + i + 1
		}
	}
	return Value{}, Value{}, len(t.list) + len(t.nodes)
}
