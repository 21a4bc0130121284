package state

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/gap"
)

// A stream is the serialized state, as stored in snapshots and backups.
//
//	"stintsnp", format (1 byte)
//	frames: length (4 bytes, little endian), CRC-32C of kind and data, kind (1 byte), data
//
// The first frame is the header, in JSON; then come chunks of changes as package engine encodes them; the last
// frame is the trailer, with the total size of the chunks. Nothing follows it.
const (
	StreamMagic   = "stintsnp"
	streamFormat  = 1
	streamChunk   = 256 << 10 // approximate chunk size in bytes
	maxFrameBytes = 1 << 30   // a frame must hold at least one whole value
)

const (
	frameKindHeader  = 1
	frameKindChunk   = 2
	frameKindTrailer = 3
)

// ErrStream means that a snapshot or backup is truncated or corrupt.
var ErrStream = errors.New("the snapshot is corrupt")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// streamHeader is the first frame of a stream. It holds all state except the keyspace.
type streamHeader struct {
	Latest   int64    `json:"latest"` // unix ns
	Index    uint64   `json:"index"`
	Fence    Fence    `json:"fence"`
	Meta     meta     `json:"meta"`
	Servers  []Server `json:"servers"`
	Encoding int      `json:"encoding"` // format level of the chunks

	Scripts       [][]byte `json:"scripts,omitempty"`
	ScriptFlushes uint64   `json:"script_flushes,omitempty"`

	Shard *Shard `json:"shard,omitempty"`

	Converted bool `json:"converted,omitempty"` // set by WriteConverted: importing the state loses no usage beyond Settings.Loss
}

// importLoss describes the usage that is lost if a new cluster starts from this state.
func (h *streamHeader) importLoss() gap.Loss {
	if h.Converted {
		return h.Meta.Settings.Loss
	}
	return h.Meta.Settings.Loss.Join(gap.Loss{Cause: gap.Restore, From: h.Latest})
}

type meta struct {
	Settings Settings          `json:"settings"`
	Members  map[string]Member `json:"members"` // by ID
}

func (h streamHeader) configuration() (c raft.Configuration) {
	for _, s := range h.Servers {
		suffrage := raft.Nonvoter
		if s.Voter {
			suffrage = raft.Voter
		}
		c.Servers = append(c.Servers, raft.Server{Suffrage: suffrage, ID: raft.ServerID(s.ID), Address: raft.ServerAddress(s.Addr)})
	}
	return c
}

type streamTrailer struct {
	Bytes int64 `json:"bytes"`
	Keys  int   `json:"keys"`
}

// writeStream writes the header h, the chunks and a trailer to w. The chunks callback must write the changes and
// return the number of keys.
func writeStream(w io.Writer, h streamHeader, chunks func(write func(changes []byte) error) (keys int, err error)) error {
	if err := writeHeader(w, h); err != nil {
		return err
	}
	var t streamTrailer
	var err error
	t.Keys, err = chunks(func(changes []byte) error {
		if len(changes) == 0 {
			return nil
		}
		t.Bytes += int64(len(changes))
		return writeFrame(w, frameKindChunk, changes)
	})
	if err != nil {
		return err
	}
	b, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return writeFrame(w, frameKindTrailer, b)
}

func writeHeader(w io.Writer, h streamHeader) error {
	if _, err := w.Write(append([]byte(StreamMagic), streamFormat)); err != nil {
		return err
	}
	b, err := json.Marshal(h)
	if err != nil {
		return err
	}
	return writeFrame(w, frameKindHeader, b)
}

func writeFrame(w io.Writer, kind byte, data []byte) error {
	if len(data) > maxFrameBytes {
		return fmt.Errorf("a value of %d bytes does not fit into a snapshot", len(data))
	}
	b := [9]byte{8: kind}
	binary.LittleEndian.PutUint32(b[:], uint32(len(data)))
	binary.LittleEndian.PutUint32(b[4:], crc32.Update(crc32.Checksum(b[8:], castagnoli), castagnoli, data))
	if _, err := w.Write(b[:]); err != nil {
		return err
	}
	_, err := w.Write(data)
	return err
}

// streamReader reads a stream.
type streamReader struct {
	r       io.Reader
	header  streamHeader
	trailer streamTrailer // valid once forEachChunk has succeeded
	buf     bytes.Buffer
}

// openStream reads the stream's header. Errors for corrupt data wrap ErrStream, and errors from r are passed on.
func openStream(r io.Reader) (*streamReader, error) {
	s := &streamReader{r: r}
	var magic [len(StreamMagic) + 1]byte
	if _, err := io.ReadFull(r, magic[:]); err != nil {
		return nil, wrapEOFAsTruncated(err)
	}
	if string(magic[:len(StreamMagic)]) != StreamMagic {
		return nil, fmt.Errorf("%w: wrong magic number", ErrStream)
	}
	if magic[len(StreamMagic)] != streamFormat {
		return nil, fmt.Errorf("the snapshot is of format %d, and this program reads format %d: a newer version of stint is needed", magic[len(StreamMagic)], streamFormat)
	}
	kind, data, err := s.readFrame()
	if err != nil {
		return nil, err
	}
	if kind != frameKindHeader {
		return nil, fmt.Errorf("%w: the header frame is missing", ErrStream)
	}
	if err := json.Unmarshal(data, &s.header); err != nil {
		return nil, fmt.Errorf("%w: invalid header: %w", ErrStream, err)
	}
	if s.header.Encoding < 1 || s.header.Encoding > engine.FormatLevel {
		return nil, fmt.Errorf("the snapshot holds values of format level %d, and this program reads up to level %d: a newer version of stint is needed", s.header.Encoding, engine.FormatLevel)
	}
	return s, nil
}

// forEachChunk calls f with the chunks in order, until the end of the stream. A chunk is valid during the call only.
func (s *streamReader) forEachChunk(f func(changes []byte) error) error {
	size := int64(0)
	for {
		kind, data, err := s.readFrame()
		if err != nil {
			return err
		}
		switch kind {
		case frameKindChunk:
			size += int64(len(data))
			if err := f(data); errors.Is(err, engine.ErrVersion) {
				return fmt.Errorf("the snapshot holds %w", err)
			} else if err != nil {
				return fmt.Errorf("%w: %w", ErrStream, err)
			}
		case frameKindTrailer:
			if err := json.Unmarshal(data, &s.trailer); err != nil {
				return fmt.Errorf("%w: invalid trailer: %w", ErrStream, err)
			}
			if s.trailer.Bytes != size {
				return fmt.Errorf("%w: it has %d bytes of keys where %d were written", ErrStream, size, s.trailer.Bytes)
			}
			if n, err := s.r.Read(make([]byte, 1)); n > 0 || (err != nil && err != io.EOF) {
				return fmt.Errorf("%w: unexpected trailing data", ErrStream)
			}
			return nil
		default:
			return fmt.Errorf("%w: unexpected frame kind %d", ErrStream, kind)
		}
	}
}

func (s *streamReader) readFrame() (kind byte, data []byte, err error) {
	var h [9]byte
	if _, err := io.ReadFull(s.r, h[:]); err != nil {
		return 0, nil, wrapEOFAsTruncated(err)
	}
	n := binary.LittleEndian.Uint32(h[:])
	if n > maxFrameBytes {
		return 0, nil, fmt.Errorf("%w: a frame of %d bytes exceeds the size limit", ErrStream, n)
	}
	// The buffer grows only as data arrives, so a corrupt length cannot cause a huge allocation.
	s.buf.Reset()
	if _, err := io.CopyN(&s.buf, s.r, int64(n)); err != nil {
		return 0, nil, wrapEOFAsTruncated(err)
	}
	data = s.buf.Bytes()
	if crc32.Update(crc32.Checksum(h[8:], castagnoli), castagnoli, data) != binary.LittleEndian.Uint32(h[4:]) {
		return 0, nil, fmt.Errorf("%w: a checksum is wrong", ErrStream)
	}
	return h[8], data, nil
}

// wrapEOFAsTruncated converts an EOF into an ErrStream for a truncated stream. It returns other errors unchanged.
func wrapEOFAsTruncated(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it is truncated", ErrStream)
	}
	return err
}
