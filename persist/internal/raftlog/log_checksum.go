package raftlog

import (
	"slices"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/persist/internal/codec"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// The checksum of an entry is the last four bytes of its Extensions, a field that Raft reserves for the
// application. The checksum does not cover AppendedAt: nothing depends on that time, and reading it back changes it
// slightly.

// entryChecksum computes the checksum of e, whose Extensions must not include a checksum.
func entryChecksum(e *raft.Log) uint32 {
	var b [25]byte
	codec.Order.PutUint64(b[:], e.Index)
	codec.Order.PutUint64(b[8:], e.Term)
	b[16] = byte(e.Type)
	codec.Order.PutUint64(b[17:], uint64(len(e.Data)))
	sum := codec.UpdateChecksum(codec.Checksum(b[:]), e.Data)
	return codec.UpdateChecksum(sum, e.Extensions)
}

// addChecksum appends the entry's checksum to e.Extensions, and returns e.
func addChecksum(e *raft.Log) *raft.Log {
	e.Extensions = codec.Order.AppendUint32(slices.Clone(e.Extensions), entryChecksum(e))
	return e
}

// verifyAndStripChecksum checks an entry that was read and removes the checksum.
func verifyAndStripChecksum(index uint64, e *raft.Log) error {
	n := len(e.Extensions) - 4
	if n < 0 {
		return fileerr.Damaged("it has no checksum")
	}
	sum := codec.Order.Uint32(e.Extensions[n:])
	e.Extensions = e.Extensions[:n]
	if n == 0 {
		e.Extensions = nil
	}
	if e.Index != index || entryChecksum(e) != sum {
		return fileerr.Damaged("its checksum is wrong")
	}
	return nil
}
