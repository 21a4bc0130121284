package table

import (
	"encoding/binary"
	"sync"
	"unsafe"

	"github.com/stint-dev/stint/engine/limit"
)

// refList is a queue of refs in chunks, so it grows without copying. The chunks come from a pool that all tables
// share.
type refList struct {
	n          int
	head, tail *refChunk

	// The position of the oldest ref in head, and the end of the refs in tail. They are not in the chunks, so that a
	// push does not wait for a cache miss.
	from, end int
}

type refChunk struct {
	next *refChunk
	refs [chunkRefs]Ref
}

const chunkRefs = 250

const refChunkBytes = 1024 // the Go allocator's size class for a refChunk

var refChunks = sync.Pool{New: func() any { return new(refChunk) }}

func (l *refList) push(a *memAccount, r Ref) {
	if l.tail == nil || l.end == chunkRefs {
		c := refChunks.Get().(*refChunk)
		c.next = nil
		a.forceReserve(refChunkBytes)
		if l.tail == nil {
			l.head = c
		} else {
			l.tail.next = c
		}
		l.tail, l.end = c, 0
	}
	l.tail.refs[l.end] = r
	l.end++
	l.n++
}

func (l *refList) pop(a *memAccount) Ref {
	c := l.head
	r := c.refs[l.from]
	l.from++
	l.n--
	if l.from == chunkRefs || l.n == 0 {
		l.head, l.from = c.next, 0
		if l.head == nil {
			l.tail = nil
		}
		refChunks.Put(c)
		a.release(refChunkBytes)
	}
	return r
}

// recordQueue is a queue of keys, each with a value, encoded in chunks: length of the key, key, length of the
// value, value.
type recordQueue struct {
	n          int
	head, tail *queueChunk
}

type queueChunk struct {
	next   *queueChunk
	from   int
	data   []byte
	shared *limit.Value // if set, data holds a single key, and this is its value
}

const (
	queueChunkCapacity = 4 << 10
	queueChunkBytes    = queueChunkCapacity + int(unsafe.Sizeof(queueChunk{}))
)

var queueChunks = sync.Pool{New: func() any { return &queueChunk{data: make([]byte, 0, queueChunkCapacity)} }}

func (l *recordQueue) push(a *memAccount, key, value []byte) {
	need := len(key) + len(value) + 2*binary.MaxVarintLen32
	c := l.tail
	if c == nil || len(c.data)+need > cap(c.data) {
		if need <= queueChunkCapacity {
			c = queueChunks.Get().(*queueChunk)
			c.next, c.from, c.data = nil, 0, c.data[:0]
		} else {
			c = &queueChunk{data: make([]byte, 0, need)}
		}
		l.appendChunk(a, c)
	}
	l.writeEntry(c, key, value)
}

// pushValue adds a key with its current value. It uses buf, and returns it for reuse.
func (l *recordQueue) pushValue(a *memAccount, key []byte, v *limit.Value, buf []byte) []byte {
	if shared, ok := v.Share(); ok {
		c := &queueChunk{data: make([]byte, 0, len(key)+2*binary.MaxVarintLen32), shared: new(limit.Value)} // sized so that no second key fits
		*c.shared = shared
		l.appendChunk(a, c)
		l.writeEntry(c, key, nil)
		return buf
	}
	buf = limit.AppendValue(buf[:0], v)
	l.push(a, key, buf)
	if cap(buf) > 64<<10 {
		return nil // do not retain a large buffer; a sliding log can take 30 MB
	}
	return buf
}

func (l *recordQueue) appendChunk(a *memAccount, c *queueChunk) {
	a.forceReserve(cap(c.data) + queueChunkBytes - queueChunkCapacity)
	if l.tail == nil {
		l.head = c
	} else {
		l.tail.next = c
	}
	l.tail = c
}

func (l *recordQueue) writeEntry(c *queueChunk, key, value []byte) {
	c.data = binary.AppendUvarint(c.data, uint64(len(key)))
	c.data = append(c.data, key...)
	c.data = binary.AppendUvarint(c.data, uint64(len(value)))
	c.data = append(c.data, value...)
	l.n++
}

// peek returns the oldest entry. It is valid until dropOldest is called.
func (l *recordQueue) peek() (key, value []byte) {
	key, at := l.head.readField(l.head.from)
	value, _ = l.head.readField(at)
	return key, value
}

// visitOldest calls the saved callback with the oldest entry if its value is encoded, or the put callback if the
// value is a shared limit.Value.
func (l *recordQueue) visitOldest(put func(key []byte, v *limit.Value), saved func(key, value []byte)) {
	key, value := l.peek()
	if v := l.head.shared; v != nil {
		put(key, v)
		return
	}
	saved(key, value)
}

// dropOldest removes the oldest entry.
func (l *recordQueue) dropOldest(a *memAccount) {
	c := l.head
	_, c.from = c.readField(c.from)
	_, c.from = c.readField(c.from)
	l.n--
	if c.from == len(c.data) {
		l.head = c.next
		if l.head == nil {
			l.tail = nil
		}
		a.release(cap(c.data) + queueChunkBytes - queueChunkCapacity)
		if cap(c.data) == queueChunkCapacity && c.shared == nil {
			queueChunks.Put(c)
		}
	}
}

// readField returns the length-prefixed bytes at offset at, and the offset after them.
func (c *queueChunk) readField(at int) (b []byte, end int) {
	n, w := binary.Uvarint(c.data[at:])
	end = at + w + int(n)
	return c.data[at+w : end], end
}
