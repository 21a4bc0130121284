package engine

// keySet is a hash index of an overlay's keys. It numbers them from 0 in insertion order. Make one with newKeySet.
// It is not safe for concurrent use, and reusing it does not allocate.
type keySet struct {
	index []int32 // open-addressing hash table of key number + 1; 0 is an empty slot
	all   []keyEntry
	bytes []byte // the keys themselves, one after the other
}

type keyEntry struct {
	hash     uint64
	from, to int // offsets of the key in keySet.bytes
	db       uint8
}

// minKeyIndex is the size of an empty index, a power of two.
const minKeyIndex = 64

func newKeySet() keySet { return keySet{index: make([]int32, minKeyIndex)} }

// reset empties the set.
func (s *keySet) reset() {
	if cap(s.all) > maxPooledKeys || cap(s.bytes) > maxPooledKeys*64 {
		*s = newKeySet()
		return
	}
	clear(s.index)
	s.all, s.bytes = s.all[:0], s.bytes[:0]
}

// key returns the key with number n. The slice stays valid until reset, even if truncate removes the key.
func (s *keySet) key(n int) []byte { return s.bytes[s.all[n].from:s.all[n].to] }

// hash returns the hash that the key was added with.
func (s *keySet) hash(n int) uint64 { return s.all[n].hash }

// db returns the database that the key was added with.
func (s *keySet) db(n int) uint8 { return s.all[n].db }

// find returns the number of a key, or -1.
func (s *keySet) find(hash uint64, db uint8, key []byte) int {
	mask := uint64(len(s.index) - 1)
	for i := hash & mask; ; i = (i + 1) & mask {
		n := int(s.index[i]) - 1
		if n < 0 {
			return -1
		}
		if e := &s.all[n]; e.hash == hash && e.db == db && string(s.key(n)) == string(key) {
			return n
		}
	}
}

// add adds a new key and returns its number.
func (s *keySet) add(hash uint64, db uint8, key []byte) int {
	if 2*len(s.all) >= len(s.index) {
		s.index = make([]int32, 4*len(s.index))
		s.rebuildIndex()
	}
	from := len(s.bytes)
	s.bytes = append(s.bytes, key...)
	s.all = append(s.all, keyEntry{hash, from, len(s.bytes), db})
	s.addToIndex(len(s.all) - 1)
	return len(s.all) - 1
}

// truncate forgets all keys except the first n.
func (s *keySet) truncate(n int) {
	s.all = s.all[:n]
	clear(s.index)
	s.rebuildIndex()
}

func (s *keySet) rebuildIndex() {
	for n := range s.all {
		s.addToIndex(n)
	}
}

func (s *keySet) addToIndex(n int) {
	mask := uint64(len(s.index) - 1)
	i := s.all[n].hash & mask
	for s.index[i] != 0 {
		i = (i + 1) & mask
	}
	s.index[i] = int32(n + 1)
}
