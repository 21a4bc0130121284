package raftlog

import (
	"bytes"
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/stint-dev/stint/persist/internal/codec"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// A record is one entry, the payload of a raft-wal frame. Its first three fields are the record marker, which can
// be found and verified without the frames around it. Clients never see the log's id, so their data cannot contain
// a valid marker.
//
//	 0  id of the log                 24  index         48  length of the extensions
//	 8  first index of the append     32  term          52  type
//	16  checksum of the above         40  appended at   53  extensions, then data
//	20  checksum of the rest
const (
	recordMarkerSize = 20
	recordHeader     = 53
	recordCodec      = 1 << 16 // the first codec ID that raft-wal does not reserve
)

// frameHeader is the size of the header of a raft-wal frame, and the alignment of frames.
const frameHeader = 8

// frameSize returns the size of the entry frame that b begins with.
func frameSize(b []byte) int64 {
	return frameHeader + (int64(binary.LittleEndian.Uint32(b[4:]))+frameHeader-1)&^(frameHeader-1)
}

func encodeRecord(id, first uint64, e *raft.Log) []byte {
	b := make([]byte, recordHeader, recordHeader+len(e.Extensions)+len(e.Data))
	codec.Order.PutUint64(b, id)
	codec.Order.PutUint64(b[8:], first)
	codec.Order.PutUint32(b[16:], codec.Checksum(b[:16]))
	codec.Order.PutUint64(b[24:], e.Index)
	codec.Order.PutUint64(b[32:], e.Term)
	if !e.AppendedAt.IsZero() {
		codec.Order.PutUint64(b[40:], uint64(e.AppendedAt.UnixNano()))
	}
	codec.Order.PutUint32(b[48:], uint32(len(e.Extensions)))
	b[52] = byte(e.Type)
	b = append(append(b, e.Extensions...), e.Data...)
	codec.Order.PutUint32(b[20:], codec.Checksum(b[24:]))
	return b
}

func hasRecordMarker(b []byte) bool {
	return len(b) >= recordMarkerSize && codec.Order.Uint32(b[16:]) == codec.Checksum(b[:16])
}

// decodeRecord verifies the record b and decodes it into e, which then shares b's memory.
func decodeRecord(b []byte, id, index uint64, e *raft.Log) error {
	if len(b) < recordHeader || !hasRecordMarker(b) || codec.Order.Uint32(b[20:]) != codec.Checksum(b[24:]) {
		return fileerr.Damaged("its checksum is wrong")
	}
	rest, n := b[recordHeader:len(b):len(b)], uint64(codec.Order.Uint32(b[48:]))
	if codec.Order.Uint64(b) != id || codec.Order.Uint64(b[24:]) != index || n > uint64(len(rest)) {
		return fileerr.Damaged("it belongs to another log or index")
	}
	*e = raft.Log{Index: index, Term: codec.Order.Uint64(b[32:]), Type: raft.LogType(b[52]), Data: rest[n:]}
	if n > 0 {
		e.Extensions = rest[:n:n]
	}
	if at := codec.Order.Uint64(b[40:]); at != 0 {
		e.AppendedAt = time.Unix(0, int64(at))
	}
	return nil
}

// latestAppendIndex scans b for record markers that carry the given log ID. It returns the first entry index of the
// latest append found, or 0.
func latestAppendIndex(b []byte, id uint64) (first uint64) {
	for mark := codec.Order.AppendUint64(nil, id); ; b = b[1:] {
		at := bytes.Index(b, mark)
		if at < 0 {
			return first
		}
		b = b[at:]
		if hasRecordMarker(b) {
			first = max(first, codec.Order.Uint64(b[8:]))
		}
	}
}

// The manifest is a manifestHeader, then a segmentMeta for each segment, oldest first.
type manifestHeader struct {
	ID, NextID uint64
	Open       bool // whether the last segment is still being written, and may have entries after segmentMeta.Last
}

type segmentMeta struct {
	ID, Base    uint64 // Base: index of the first entry in the file
	First, Last uint64 // range of live entries in the segment
	Size        uint64 // preallocated bytes
	IndexStart  uint64 // offset of raft-wal's index; 0: the segment was never filled
}

func (m segmentMeta) info() types.SegmentInfo {
	return types.SegmentInfo{ID: m.ID, BaseIndex: m.Base, MinIndex: m.Base, Codec: recordCodec, IndexStart: m.IndexStart, SizeLimit: uint32(m.Size)}
}

func (m segmentMeta) name() string { return segment.FileName(m.info()) }

func (w *wal) encodeManifest() []byte {
	b, _ := binary.Append(nil, codec.Order, manifestHeader{w.id, w.nextID, w.tail != nil}) // encoding a fixed-size value cannot fail
	for _, s := range w.segments {
		b, _ = binary.Append(b, codec.Order, s.segmentMeta)
	}
	return b
}

func parseManifest(b []byte) (h manifestHeader, segments []walSegment, err error) {
	n, err := binary.Decode(b, codec.Order, &h)
	for b = b[n:]; err == nil && len(b) > 0; b = b[n:] {
		var s walSegment
		n, err = binary.Decode(b, codec.Order, &s.segmentMeta)
		segments = append(segments, s)
	}
	if err != nil {
		return h, nil, fileerr.Damaged("its WAL manifest is truncated")
	}
	return h, segments, nil
}
