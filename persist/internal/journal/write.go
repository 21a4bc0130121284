package journal

import (
	"errors"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
)

// Reasons for a Writer to stop, besides errors of the system.
var (
	ErrLimit = errors.New("the journal has reached its size limit, because checkpoints fail or cannot keep up")
	ErrGrow  = errors.New("grow the journal")
	errFault = errors.New("a write to the journal faulted: the disk is full or failing, or the file was truncated")
	errGone  = errors.New("the journal was removed, replaced or truncated while in use")
)

// Options of a Writer.
type Options struct {
	Level   uint16 // of the records; see Read
	MaxSize int64  // of the file, bytes; below 4 GiB

	// Due gets a value, if it has room, when DueAfter bytes were appended since the last Mark.
	Due      chan<- struct{}
	DueAfter uint64

	// Stopped, if not nil, is called after a failure, by the goroutine that has met it. It must not use the Writer.
	Stopped func()
}

// Writer writes one stream. Its first failure stops it for good, because a record is of no use without the ones
// before it. Any goroutine may call Append, Err and Size; the other methods belong to one.
type Writer struct {
	o     Options
	file  *os.File
	spins int // maxSpins, or 0 with one processor
	err   atomic.Pointer[error]
	size  atomic.Int64

	// resizing is held while the size of the file changes. It is taken after mu, and may be kept for longer.
	resizing sync.Mutex
	spare    *block // the last of the file, which is no slot yet; nil: none

	_ [64]byte // each append reads what is above, and writes what is below

	// mu is held while a record is copied. Without it, a crash could leave a gap before an acknowledged record.
	mu      sync.Mutex
	end     Position
	at      int    // in current; BlockSize: the next byte needs a new block
	due     uint64 // offset at which Options.Due is signalled
	current block
	slots   []slot // the blocks of the file
	head    [blockHeader]byte
}

type slot struct {
	block
	number uint64 // in the stream, or free
}

const free = math.MaxUint64

// invalidate clears the header, so that Read ignores the block.
func (s *slot) invalidate() error { return s.write(0, zeros[:blockHeader]) }

// maxSpins is how often a waiter reads the mutex before it sleeps, which takes some 50 µs. A sleep costs an event loop
// more than that, and sync.Mutex does not even spin for as long as a page fault may take.
const maxSpins = 1 << 16

// Create starts a new stream in a new file.
func Create(path string, o Options) (*Writer, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return nil, err
	}
	w := &Writer{o: o, file: f, end: Position{Stream: rand.Uint64() | 1}, at: BlockSize, due: o.DueAfter}
	if min(runtime.NumCPU(), runtime.GOMAXPROCS(0)) > 1 {
		w.spins = maxSpins
	}
	if err := w.addSlot(); err != nil {
		w.Close()
		_ = os.Remove(path)
		return nil, err
	}
	return w, nil
}

// Err is why the Writer has stopped, or nil.
func (w *Writer) Err() error {
	if err := w.err.Load(); err != nil {
		return *err
	}
	return nil
}

func (w *Writer) stop(err error) {
	if err == nil {
		return
	}
	first := err // allocated only here
	if w.err.CompareAndSwap(nil, &first) && err != os.ErrClosed && w.o.Stopped != nil {
		w.o.Stopped()
	}
}

// Stream is that of all its positions.
func (w *Writer) Stream() uint64 { return w.end.Stream }

// Size is that of the file, bytes.
func (w *Writer) Size() int64 { return w.size.Load() }

// lock and a deferred unlock surround every access to a block, and turn its SIGBUS into errFault.
func (w *Writer) lock() (oldPanicOnFault bool) {
	oldPanicOnFault = debug.SetPanicOnFault(true)
	for range w.spins {
		if w.mu.TryLock() { // it only reads a held mutex, and fails while a sleeper is starving
			return oldPanicOnFault
		}
	}
	w.mu.Lock()
	return oldPanicOnFault
}

func (w *Writer) unlock(oldPanicOnFault bool) {
	p := recover()
	if p != nil {
		w.stop(errFault)
	}
	w.mu.Unlock()
	debug.SetPanicOnFault(oldPanicOnFault)
	if _, fault := p.(interface{ Addr() uintptr }); p != nil && !fault {
		panic(p)
	}
}

// Append adds a record, which must not be empty, unless the Writer has stopped.
func (w *Writer) Append(record []byte) {
	sum := crc32.Checksum(record, castagnoli)
	defer w.unlock(w.lock())
	if w.err.Load() != nil {
		return
	}
	var head [frameHeader]byte
	order.PutUint32(head[:], uint32(len(record)))
	order.PutUint32(head[4:], sum^w.end.salt())
	err := w.write(head[:])
	if err == nil {
		err = w.write(record)
	}
	w.stop(err)
	if w.end.Offset >= w.due {
		w.due = math.MaxUint64
		select {
		case w.o.Due <- struct{}{}:
		default:
		}
	}
}

func (w *Writer) write(p []byte) error {
	for len(p) > 0 {
		if w.at == BlockSize {
			if err := w.nextBlock(); err != nil {
				return err
			}
		}
		n := min(len(p), BlockSize-w.at)
		if err := w.current.write(w.at, p[:n]); err != nil {
			return err
		}
		p, w.at, w.end.Offset = p[n:], w.at+n, w.end.Offset+uint64(n)
	}
	return nil
}

func (w *Writer) firstFreeSlot() int {
	return slices.IndexFunc(w.slots, func(s slot) bool { return s.number == free })
}

func (w *Writer) nextBlock() error {
	i := w.firstFreeSlot()
	if i < 0 {
		if err := w.addSlot(); err != nil {
			return err
		}
		i = len(w.slots) - 1
	}
	w.current, w.at = w.slots[i].block, blockHeader
	number := w.end.Offset / blockData
	if err := w.assignSlot(i, number); err != nil {
		return err
	}
	if number > 0 && w.firstFreeSlot() < 0 { // an idle server needs no second block
		w.growInBackground()
	}
	return nil
}

// assignSlot makes a slot the stream's block of that number.
func (w *Writer) assignSlot(i int, number uint64) error {
	w.slots[i].number = number
	header{version, w.o.Level, w.end.Stream, number}.encode(w.head[:])
	return w.slots[i].write(0, w.head[:])
}

// Check stops the Writer if a restart would not find its file whole, and returns Err.
func (w *Writer) Check() error {
	ours, err := w.stat()
	if err == nil {
		var there os.FileInfo
		if there, err = os.Stat(w.file.Name()); errors.Is(err, os.ErrNotExist) || (err == nil && !os.SameFile(ours, there)) {
			err = errGone
		}
	}
	w.stop(err)
	return w.Err()
}

// Mark returns the end of the stream, or the zero Position if the Writer has stopped.
func (w *Writer) Mark() Position {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.Err() != nil {
		return Position{}
	}
	w.due = w.end.Offset + w.o.DueAfter
	return w.end
}

// Release frees the blocks before p for reuse, and shrinks the file if most of it was not needed since the last call.
func (w *Writer) Release(p Position) {
	keep := 2*w.freeSlotsBefore(p) + 2
	for w.dropLastBlock(keep) {
	}
}

// freeSlotsBefore returns how many blocks were in use. It locks for each, because writing to one may take a page fault.
func (w *Writer) freeSlotsBefore(p Position) (used int) {
	for i := range int(w.Size() / BlockSize) {
		if w.freeSlotBefore(i, p) {
			used++
		}
	}
	return used
}

func (w *Writer) freeSlotBefore(i int, p Position) (wasUsed bool) {
	defer w.unlock(w.lock())
	if i >= len(w.slots) || w.slots[i].number == free {
		return false
	}
	if s := &w.slots[i]; s.number < p.Offset/blockData && p.Stream == w.end.Stream {
		s.number = free
		w.stop(s.invalidate())
	}
	return true
}

// Close stops the Writer and leaves the file.
func (w *Writer) Close() {
	w.stop(os.ErrClosed)
	w.mu.Lock()
	w.finishGrowth()
	slots := w.slots
	w.slots = nil
	w.mu.Unlock()
	for _, s := range slots {
		s.close()
	}
	_ = w.file.Close()
}
