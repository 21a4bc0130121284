package snapshot

import (
	"errors"
	"fmt"
	"math"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/persist/internal/codec"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// A snapshot file is a bbolt database with one bucket, "snapshot":
//
//	index (8 bytes, big endian)    a chunk, from index 0 on
//	"meta"                         the fileHeader: the last key in the order
//
// Keys are added in order and never change, so boltfile.Builder can write the pages one after another. Chunks may
// have any size. The header is written last, and a file without it is invalid.
const (
	Bucket     = "snapshot"
	headerKey  = "meta"
	fileSuffix = ".snap"

	// formatVersion is the version that this program writes, and the newest
	// that it reads.
	formatVersion = 1
)

// fileHeader is the metadata of a snapshot file.
type fileHeader struct {
	name    fileName
	version uint32 // raft.SnapshotVersion
	conf    raft.Configuration
	confAt  uint64 // index of the entry with the configuration

	chunks uint64
	size   int64  // total payload size in bytes
	sum    uint32 // CRC-32C over all payloads
}

var headerMagic = [8]byte{'s', 't', 'i', 'n', 't', 'S', 'N', 0}

// append encodes the header. Every format version must keep the first 16 bytes: the magic, a CRC-32C of the rest,
// and the format version.
func (h *fileHeader) append(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, headerMagic[:]...)
	dst = codec.Order.AppendUint32(dst, 0)
	dst = codec.Order.AppendUint32(dst, formatVersion)
	for _, v := range []uint64{h.name.index, h.name.term, h.name.random, uint64(h.version), h.confAt, h.chunks, uint64(h.size), uint64(h.sum), uint64(len(h.conf.Servers))} {
		dst = codec.Order.AppendUint64(dst, v)
	}
	for _, s := range h.conf.Servers {
		dst = append(dst, byte(s.Suffrage))
		dst = codec.AppendText(dst, string(s.ID))
		dst = codec.AppendText(dst, string(s.Address))
	}
	codec.Order.PutUint32(dst[start+8:], codec.Checksum(dst[start+12:]))
	return dst
}

// checkFieldLengths returns an error if a server's ID or address is too long to encode.
func (h *fileHeader) checkFieldLengths() error {
	for _, s := range h.conf.Servers {
		if len(s.ID) > 255 || len(s.Address) > 255 {
			return fmt.Errorf("the ID or the address of node %.40q has more than 255 bytes", s.ID)
		}
	}
	return nil
}

func parseHeader(b []byte) (*fileHeader, error) {
	const fixed = 16 + 9*8
	if len(b) < 16 || [8]byte(b[:8]) != headerMagic {
		return nil, fileerr.Damaged("its header is missing or has the wrong magic number")
	}
	if codec.Checksum(b[12:]) != codec.Order.Uint32(b[8:]) {
		return nil, fileerr.Damaged("the checksum of its header is wrong")
	}
	if v := codec.Order.Uint32(b[12:]); v == 0 || v > formatVersion {
		return nil, fmt.Errorf("%w: %w", fileerr.ErrFormat, fmt.Errorf("is of format %d, and this program reads up to format %d", v, formatVersion))
	}
	if len(b) < fixed {
		return nil, fileerr.Damaged("its header is truncated")
	}
	v := func(i int) uint64 { return codec.Order.Uint64(b[16+8*i:]) }
	if v(3) > math.MaxUint32 || v(6) > math.MaxInt64 || v(7) > math.MaxUint32 {
		return nil, fileerr.Damaged("a number in its header is too large")
	}
	h := &fileHeader{
		name:    fileName{index: v(0), term: v(1), random: v(2)},
		version: uint32(v(3)), confAt: v(4), chunks: v(5), size: int64(v(6)), sum: uint32(v(7)),
	}
	n := v(8)
	for b = b[fixed:]; n > 0; n-- {
		if len(b) == 0 {
			return nil, fileerr.Damaged("its header is truncated")
		}
		suffrage := raft.ServerSuffrage(b[0])
		id, rest, ok := codec.ParseText(b[1:])
		if !ok {
			return nil, fileerr.Damaged("its header is truncated")
		}
		addr, rest, ok := codec.ParseText(rest)
		if !ok {
			return nil, fileerr.Damaged("its header is truncated")
		}
		h.conf.Servers = append(h.conf.Servers, raft.Server{Suffrage: suffrage, ID: raft.ServerID(id), Address: raft.ServerAddress(addr)})
		b = rest
	}
	if len(b) > 0 {
		return nil, fileerr.Damaged("its header has the wrong length")
	}
	return h, nil
}

func (h *fileHeader) meta() *raft.SnapshotMeta {
	return &raft.SnapshotMeta{
		Version: raft.SnapshotVersion(h.version), ID: h.name.String(),
		Index: h.name.index, Term: h.name.term,
		Configuration: h.conf.Clone(), ConfigurationIndex: h.confAt, Size: h.size,
	}
}

// fileName uniquely identifies a snapshot. Its string form is Raft's snapshot ID and, with fileSuffix, the name of
// the file. The strings sort by index.
type fileName struct{ index, term, random uint64 }

func (n fileName) String() string {
	return fmt.Sprintf("%016x-%016x-%016x", n.index, n.term, n.random)
}

var errName = errors.New("not the ID of a snapshot")

func parseName(s string) (n fileName, err error) {
	if _, err := fmt.Sscanf(s, "%16x-%16x-%16x", &n.index, &n.term, &n.random); err != nil || n.String() != s {
		return n, errName
	}
	return n, nil
}

// chunkHeader is the size of a chunk's header. Its fields, with sizes in bytes, are: CRC-32C of the rest of the
// chunk (4), payload length (4), the snapshot's random number (8), chunk index (8). The last two detect a chunk in
// the wrong file or position.
const chunkHeader = 24

// writeChunkHeader fills in the first chunkHeader bytes of b. The rest of b is the payload.
func writeChunkHeader(b []byte, random, index uint64) {
	codec.Order.PutUint32(b[4:], uint32(len(b)-chunkHeader))
	codec.Order.PutUint64(b[8:], random)
	codec.Order.PutUint64(b[16:], index)
	codec.Order.PutUint32(b, codec.Checksum(b[4:]))
}

// verifyChunk checks a chunk and returns its payload, which shares the memory of b.
func verifyChunk(b []byte, random, index uint64) ([]byte, error) {
	switch {
	case len(b) < chunkHeader || uint64(codec.Order.Uint32(b[4:])) != uint64(len(b)-chunkHeader):
		return nil, fileerr.Damaged("chunk %d has the wrong length", index)
	case codec.Checksum(b[4:]) != codec.Order.Uint32(b):
		return nil, fileerr.Damaged("the checksum of chunk %d is wrong", index)
	case codec.Order.Uint64(b[8:]) != random || codec.Order.Uint64(b[16:]) != index:
		return nil, fileerr.Damaged("chunk %d is misplaced or part of another snapshot: its header has index %d", index, codec.Order.Uint64(b[16:]))
	}
	return b[chunkHeader:], nil
}
