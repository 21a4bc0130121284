package engine

import (
	"github.com/stint-dev/stint/engine/internal/codec"
)

// What Cut, Dump and Overlay write, and Load and Apply read: see package codec.

// FormatLevel is the newest level of changes and effects that this program writes and reads.
const FormatLevel = codec.FormatLevel

// Databases is the number of databases: 0 to Databases-1.
const Databases = codec.Databases

// MaxKey is the longest key, in bytes; the shortest has one.
const MaxKey = codec.MaxKey

// Errors of reading encoded bytes. ErrVersion: a newer program has written them.
var (
	ErrDamaged = codec.ErrDamaged
	ErrVersion = codec.ErrVersion
)

type (
	// Change is one change of the keyspace, as Cut and Dump write it.
	Change = codec.Change
	// Op says what a Change does.
	Op = codec.Op
	// Effect is one effect of an Overlay, as VisitEffects shows it.
	Effect = codec.Effect
)

// What a Change does.
const (
	OpPut           = codec.OpPut
	OpDelete        = codec.OpDelete
	OpFlushDB       = codec.OpFlushDB
	OpClearPolicies = codec.OpClearPolicies
	OpPolicy        = codec.OpPolicy
	OpDeletePolicy  = codec.OpDeletePolicy
	OpPolicyFile    = codec.OpPolicyFile
	OpPatch         = codec.OpPatch // see Keyspace.TrackPatches
)

// VisitChunk decodes the changes of a chunk that Cut or Dump has made. It calls f with them in order, until f
// returns an error. Its own errors wrap ErrDamaged or ErrVersion.
func VisitChunk(chunk []byte, f func(*Change) error) error { return codec.VisitChunk(chunk, f) }

// VisitEffects decodes the effects that an Overlay at time now, unix ns, has encoded. It calls f with them in
// order, until f returns an error. f must not keep the Effect or its Key.
func VisitEffects(now int64, effects []byte, f func(*Effect) error) error {
	return codec.VisitEffects(now, effects, f)
}

// FilterChunk appends the changes of a chunk that keep wants to dst, byte for byte. Errors are those of VisitChunk.
func FilterChunk(dst, chunk []byte, keep func(*Change) bool) ([]byte, error) {
	return codec.FilterChunk(dst, chunk, keep)
}
