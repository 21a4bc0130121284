package table

import (
	"encoding/binary"
	"sync"
	"unsafe"

	"github.com/stint-dev/stint/engine/limit"
)

// refList is a queue of refs in chunks, so it grows without copying. All tables share the chunks.
type refList struct {
	n          int
	head, tail *refChunk
}

type refChunk struct {
	next      *refChunk
	from, end uint32
	refs      [250]Ref
}

const refChunkBytes = 1024 // a size of the allocator

var refChunks = sync.Pool{New: func() any { return new(refChunk) }}

func (l *refList) push(a *account, r Ref) {
	c := l.tail
	if c == nil || int(c.end) == len(c.refs) {
		c = refChunks.Get().(*refChunk)
		c.next, c.from, c.end = nil, 0, 0
		a.must(refChunkBytes)
		if l.tail == nil {
			l.head = c
		} else {
			l.tail.next = c
		}
		l.tail = c
	}
	c.refs[c.end] = r
	c.end++
	l.n++
}

func (l *refList) pop(a *account) Ref {
	c := l.head
	r := c.refs[c.from]
	c.from++
	l.n--
	if c.from == c.end {
		l.head = c.next
		if l.head == nil {
			l.tail = nil
		}
		refChunks.Put(c)
		a.give(refChunkBytes)
	}
	return r
}

// recordLog is a queue of keys, each with a value, encoded in chunks: length of the key, key, length of the
// value, value.
type recordLog struct {
	n          int
	head, tail *logChunk
}

type logChunk struct {
	next   *logChunk
	from   int
	data   []byte
	shared *limit.Value // the value of the only key in data, where its place is empty
}

const (
	logChunkRoom  = 4 << 10
	logChunkBytes = logChunkRoom + int(unsafe.Sizeof(logChunk{}))
)

var logChunks = sync.Pool{New: func() any { return &logChunk{data: make([]byte, 0, logChunkRoom)} }}

func (l *recordLog) push(a *account, key, value []byte) {
	need := len(key) + len(value) + 2*binary.MaxVarintLen32
	c := l.tail
	if c == nil || len(c.data)+need > cap(c.data) {
		if need <= logChunkRoom {
			c = logChunks.Get().(*logChunk)
			c.next, c.from, c.data = nil, 0, c.data[:0]
		} else {
			c = &logChunk{data: make([]byte, 0, need)}
		}
		l.add(a, c)
	}
	l.write(c, key, value)
}

// pushValue adds a key with its current value. It uses buf, and returns it for reuse.
func (l *recordLog) pushValue(a *account, key []byte, v *limit.Value, buf []byte) []byte {
	if shared, ok := v.Share(); ok {
		c := &logChunk{data: make([]byte, 0, len(key)+2*binary.MaxVarintLen32), shared: new(limit.Value)} // no room for another key
		*c.shared = shared
		l.add(a, c)
		l.write(c, key, nil)
		return buf
	}
	buf = limit.AppendValue(buf[:0], v)
	l.push(a, key, buf)
	if cap(buf) > 64<<10 {
		return nil // it has held a sliding log of up to 30 MB
	}
	return buf
}

func (l *recordLog) add(a *account, c *logChunk) {
	a.must(cap(c.data) + logChunkBytes - logChunkRoom)
	if l.tail == nil {
		l.head = c
	} else {
		l.tail.next = c
	}
	l.tail = c
}

func (l *recordLog) write(c *logChunk, key, value []byte) {
	c.data = binary.AppendUvarint(c.data, uint64(len(key)))
	c.data = append(c.data, key...)
	c.data = binary.AppendUvarint(c.data, uint64(len(value)))
	c.data = append(c.data, value...)
	l.n++
}

// peek returns the oldest entry. It is valid until drop.
func (l *recordLog) peek() (key, value []byte) {
	key, at := l.head.field(l.head.from)
	value, _ = l.head.field(at)
	return key, value
}

// show passes the oldest entry to saved, or to put if its value is shared.
func (l *recordLog) show(put func(key []byte, v *limit.Value), saved func(key, value []byte)) {
	key, value := l.peek()
	if v := l.head.shared; v != nil {
		put(key, v)
		return
	}
	saved(key, value)
}

// drop removes the oldest entry.
func (l *recordLog) drop(a *account) {
	c := l.head
	_, c.from = c.field(c.from)
	_, c.from = c.field(c.from)
	l.n--
	if c.from == len(c.data) {
		l.head = c.next
		if l.head == nil {
			l.tail = nil
		}
		a.give(cap(c.data) + logChunkBytes - logChunkRoom)
		if cap(c.data) == logChunkRoom && c.shared == nil {
			logChunks.Put(c)
		}
	}
}

// field returns the bytes at an offset, and where they end.
func (c *logChunk) field(at int) (b []byte, end int) {
	n, w := binary.Uvarint(c.data[at:])
	end = at + w + int(n)
	return c.data[at+w : end], end
}
