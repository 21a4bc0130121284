package persist

import (
	"fmt"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/persist/internal/codec"
	"github.com/stint-dev/stint/persist/internal/fileerr"
	"github.com/stint-dev/stint/persist/internal/journal"
)

// FormatVersion is the version of the state file that this program writes, and
// the newest that it reads.
const FormatVersion = 1

// journaled is added to the stored format version while the header refers to a journal. A release without journal
// support then rejects the file instead of ignoring the journal. A clean shutdown restores the plain version.
const journaled = 100

// The state file is a bbolt database with these buckets:
//
//	base-G    the chunks of base generation G (a dump of all keys)
//	delta-E   the chunks of delta generation E (the changed keys of each checkpoint)
//	stint     one key, "state": the header
//
// G and E are 16 hex digits. The key of a chunk is its index, from 0, as 8 bytes big endian. The header lists the
// committed base and delta generations in order, each with its chunk count and checksum. Any other chunks are
// uncommitted or obsolete, and are ignored.
const (
	headerBucket = "stint"
	headerKey    = "state"
	basePrefix   = "base-"
	deltaPrefix  = "delta-"
)

// chunkGroup summarizes the chunks of one base or delta generation.
type chunkGroup struct {
	id     uint64 // generation number; 0 means none
	chunks uint64
	bytes  uint64 // total size of the chunks, including their headers
	sum    uint32 // CRC-32C over the chunks' checksums, in order
}

// add adds a chunk to the count and the checksum.
func (g *chunkGroup) add(chunk []byte) {
	g.chunks++
	g.bytes += uint64(len(chunk))
	g.sum = codec.UpdateChecksum(g.sum, chunk[:4])
}

func (g chunkGroup) append(dst []byte) []byte {
	dst = codec.Order.AppendUint64(dst, g.id)
	dst = codec.Order.AppendUint64(dst, g.chunks)
	dst = codec.Order.AppendUint64(dst, g.bytes)
	return codec.Order.AppendUint32(dst, g.sum)
}

const groupSize = 28

func parseGroup(b []byte) chunkGroup {
	return chunkGroup{codec.Order.Uint64(b), codec.Order.Uint64(b[8:]), codec.Order.Uint64(b[16:]), codec.Order.Uint32(b[24:])}
}

// header is the commit record of the state file. Only the chunks that it refers to are part of the state.
type header struct {
	format    uint32
	tx        uint64 // ID of the last bbolt transaction; every transaction rewrites the header
	sequence  uint64 // sequence number of the last flush
	latest    int64  // latest time of any decision, unix ns
	created   int64  // wall clock, unix ns
	saved     int64  // wall clock of the last flush, unix ns
	base      chunkGroup
	deltas    []chunkGroup // oldest first; never empty
	createdBy string       // version of stint that created the file
	writtenBy string

	journal journal.Position // where journal replay starts; zero if there is no journal
}

var headerMagic = [8]byte{'s', 't', 'i', 'n', 't', 'D', 'B', 0}

// append encodes the header. Every format version must keep the same prefix: the magic, a CRC-32C of the rest and
// the format version (16 bytes in all), then the writer's version as a length byte and text.
func (h *header) append(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, headerMagic[:]...)
	dst = codec.Order.AppendUint32(dst, 0)
	format := h.format
	if h.journal.Stream != 0 {
		format += journaled
	}
	dst = codec.Order.AppendUint32(dst, format)
	dst = codec.AppendText(dst, h.writtenBy)
	dst = codec.AppendText(dst, h.createdBy)
	dst = codec.Order.AppendUint64(dst, h.tx)
	dst = codec.Order.AppendUint64(dst, h.sequence)
	for _, t := range []int64{h.latest, h.created, h.saved} {
		dst = codec.Order.AppendUint64(dst, uint64(t))
	}
	dst = h.base.append(dst)
	dst = codec.Order.AppendUint32(dst, uint32(len(h.deltas)))
	for _, e := range h.deltas {
		dst = e.append(dst)
	}
	if h.journal.Stream != 0 {
		dst = codec.Order.AppendUint64(codec.Order.AppendUint64(dst, h.journal.Stream), h.journal.Offset)
	}
	codec.Order.PutUint32(dst[start+8:], codec.Checksum(dst[start+12:]))
	return dst
}

func parseHeader(b []byte) (*header, error) {
	if len(b) < 16 || [8]byte(b[:8]) != headerMagic {
		return nil, fileerr.Damaged("its header has no valid magic number")
	}
	if codec.Checksum(b[12:]) != codec.Order.Uint32(b[8:]) {
		return nil, fileerr.Damaged("the checksum of its header is wrong")
	}
	h := &header{format: codec.Order.Uint32(b[12:])}
	writer, b, ok := codec.ParseText(b[16:])
	if !ok {
		return nil, fileerr.Damaged("its header is truncated")
	}
	h.writtenBy = writer
	if h.format > journaled && h.format <= journaled+FormatVersion {
		n := len(b) - 16
		if n < 0 || codec.Order.Uint64(b[n:]) == 0 {
			return nil, fileerr.Damaged("its header has the journal flag but no journal position")
		}
		h.format -= journaled
		h.journal, b = journal.Position{Stream: codec.Order.Uint64(b[n:]), Offset: codec.Order.Uint64(b[n+8:])}, b[:n]
	}
	if h.format == 0 || h.format > FormatVersion {
		return nil, fmt.Errorf("%w: %w", ErrFormat, fmt.Errorf("is of format %d, written by stint %q, and this program reads up to format %d", h.format, writer, FormatVersion))
	}
	h.createdBy, b, ok = codec.ParseText(b)
	if !ok || len(b) < 40+groupSize+4 {
		return nil, fileerr.Damaged("its header is truncated")
	}
	h.tx, h.sequence = codec.Order.Uint64(b), codec.Order.Uint64(b[8:])
	h.latest, h.created, h.saved = int64(codec.Order.Uint64(b[16:])), int64(codec.Order.Uint64(b[24:])), int64(codec.Order.Uint64(b[32:]))
	h.base = parseGroup(b[40:])
	n := uint64(codec.Order.Uint32(b[40+groupSize:]))
	b = b[44+groupSize:]
	if n == 0 || uint64(len(b)) != n*groupSize {
		return nil, fileerr.Damaged("its header has the wrong length")
	}
	for ; len(b) > 0; b = b[groupSize:] {
		h.deltas = append(h.deltas, parseGroup(b))
	}
	return h, nil
}

// clone returns a deep copy of the header.
func (h *header) clone() *header {
	c := *h
	c.deltas = slices.Clone(h.deltas)
	return &c
}

// currentDelta returns the delta generation that is being written.
func (h *header) currentDelta() *chunkGroup { return &h.deltas[len(h.deltas)-1] }

// deltaBytes returns the total size of the deltas that a restart replays on top of the base.
func (h *header) deltaBytes() (n uint64) {
	for _, e := range h.deltas {
		n += e.bytes
	}
	return n
}

// groupProgress tracks the reading of one chunk group, which is one bbolt bucket.
type groupProgress struct {
	position   chunkPosition // position of the last chunk read
	want, seen chunkGroup    // totals expected by the header, and totals read so far
}

// groupsByBucket returns the groups that the header refers to, by the names of their buckets.
func (h *header) groupsByBucket() map[string]*groupProgress {
	groups := map[string]*groupProgress{}
	add := func(kind chunkKind, g chunkGroup) {
		p := chunkPosition{kind, g.id, 0}
		groups[p.bucket()] = &groupProgress{position: p, want: g}
	}
	if h.base.id != 0 {
		add(baseChunk, h.base)
	}
	for _, e := range h.deltas {
		add(deltaChunk, e)
	}
	return groups
}

// chunkKind tells base chunks from delta chunks. The numeric values are persisted.
type chunkKind uint8

const (
	baseChunk  chunkKind = 1
	deltaChunk chunkKind = 2
)

// chunkHeader is the size of a chunk's header. Its fields, with sizes in bytes, are: CRC-32C of the rest of the
// chunk (4), payload length (4), kind (1), zero (1), required format level (2), zero (4), generation (8), index
// (8), flush sequence number (8). Storing the position lets a reader detect a misplaced chunk.
const chunkHeader = 40

// chunkPosition identifies a chunk within the state file.
type chunkPosition struct {
	kind  chunkKind
	group uint64
	index uint64
}

// writeChunkHeader fills in the first chunkHeader bytes of b. The rest of b is the payload, and level is the
// payload's format level.
func writeChunkHeader(b []byte, p chunkPosition, sequence uint64, level int) {
	codec.Order.PutUint32(b[4:], uint32(len(b)-chunkHeader))
	b[8], b[9] = byte(p.kind), 0
	codec.Order.PutUint16(b[10:], uint16(level))
	codec.Order.PutUint32(b[12:], 0)
	codec.Order.PutUint64(b[16:], p.group)
	codec.Order.PutUint64(b[24:], p.index)
	codec.Order.PutUint64(b[32:], sequence)
	codec.Order.PutUint32(b, codec.Checksum(b[4:]))
}

// verifyChunk checks a chunk that was found at p and returns its payload, which shares the memory of b.
func verifyChunk(b []byte, p chunkPosition) ([]byte, error) {
	if len(b) < chunkHeader || uint64(codec.Order.Uint32(b[4:])) != uint64(len(b)-chunkHeader) {
		return nil, fileerr.Damaged("chunk %d of %s has the wrong length", p.index, p)
	}
	if codec.Checksum(b[4:]) != codec.Order.Uint32(b) {
		return nil, fileerr.Damaged("the checksum of chunk %d of %s is wrong", p.index, p)
	}
	if got := (chunkPosition{chunkKind(b[8]), codec.Order.Uint64(b[16:]), codec.Order.Uint64(b[24:])}); got != p {
		return nil, fileerr.Damaged("chunk %d of %s was found where chunk %d of %s belongs", got.index, got, p.index, p)
	}
	if v := chunkLevel(b); v == 0 || v > engine.FormatLevel {
		return nil, fmt.Errorf("%w: %w", ErrFormat, fmt.Errorf("holds values of format level %d, and this program reads up to level %d", v, engine.FormatLevel))
	}
	return b[chunkHeader:], nil
}

// chunkLevel is the engine.FormatLevel that a chunk needs.
func chunkLevel(b []byte) int { return int(codec.Order.Uint16(b[10:])) }

// bucket is the name of the bucket that holds the chunk.
func (p chunkPosition) bucket() string {
	prefix := deltaPrefix
	if p.kind == baseChunk {
		prefix = basePrefix
	}
	return fmt.Sprintf("%s%016x", prefix, p.group)
}

func (p chunkPosition) String() string {
	if p.kind == baseChunk {
		return fmt.Sprintf("base %d", p.group)
	}
	return fmt.Sprintf("delta generation %d", p.group)
}
