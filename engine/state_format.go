package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
)

// This file exposes the encoding that Cut, Dump and Overlay write, and that Load and Apply read: see package codec.

// FormatLevel is the newest encoding version that this program can read and write. It covers both changes and write
// sets.
const FormatLevel = codec.FormatLevel

// Databases is the number of databases: 0 to Databases-1.
const Databases = codec.Databases

// MaxKey is the maximum key length in bytes. The minimum is 1.
const MaxKey = codec.MaxKey

// Decoding errors. ErrDamaged means that the data is corrupt, and ErrVersion that a newer release wrote it.
var (
	ErrDamaged = codec.ErrDamaged
	ErrVersion = codec.ErrVersion
)

type (
	// Change is one change of the keyspace, as Cut and Dump write it.
	Change = codec.Change
	// Op says what a Change does.
	Op = codec.Op
)

// Values of Op.
const (
	OpPut           = codec.OpPut
	OpDelete        = codec.OpDelete
	OpFlushDB       = codec.OpFlushDB
	OpClearPolicies = codec.OpClearPolicies
	OpPatch         = codec.OpPatch // see Keyspace.TrackPatches
)

// VisitChunk decodes the changes of a chunk that Cut or Dump has made. It calls f with them in order, until f
// returns an error. Its own errors wrap ErrDamaged or ErrVersion.
func VisitChunk(chunk []byte, f func(*Change) error) error { return codec.VisitChunk(chunk, f) }

// FilterChunk appends to dst, byte for byte, the changes of a chunk for which keep returns true. It returns the
// same errors as VisitChunk.
func FilterChunk(dst, chunk []byte, keep func(*Change) bool) ([]byte, error) {
	return codec.FilterChunk(dst, chunk, keep)
}
