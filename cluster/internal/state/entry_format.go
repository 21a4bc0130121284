package state

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// entryFormat is the version of this encoding of a log entry, which is stored in raft.Log.Data:
//
//	format (1 byte), kind (1 byte), term, n, time (unsigned varints), payload
//
// The term field is the Raft term in which the entry was proposed, and n is its sequence number in that term. They
// are used to reject entries from former leaders; see Fence. The time field is the time of the entry's decisions,
// unix ns.
const entryFormat = 1

// Kind identifies the type of an entry's payload. The numeric values are persisted.
type Kind uint8

const (
	Effects      Kind = 1 // the engine's write set; if empty, the entry only advances the time
	SetMember    Kind = 2 // a Member as JSON, which replaces any Member with the same ID
	SetSettings  Kind = 3 // JSON of the Settings
	ResetAll     Kind = 4 // DEBUG RESET: clears the keyspace and its clock
	ForgetMember Kind = 5 // the ID of a Member that has left
	WithScripts  Kind = 6 // a ScriptEdit, then a write set
	WithShard    Kind = 7 // a ShardEdit, then a WithScripts payload
)

// errEntry means that this program cannot read an entry. The node must stop, because its state would diverge from
// the other replicas.
var errEntry = errors.New("a Raft log entry cannot be decoded")

type entry struct {
	kind    Kind
	term, n uint64
	time    int64
	payload []byte
}

// AppendEntry appends an entry's header to dst. The caller appends the payload.
func AppendEntry(dst []byte, kind Kind, term, n uint64, time int64) []byte {
	dst = append(dst, entryFormat, byte(kind))
	dst = binary.AppendUvarint(dst, term)
	dst = binary.AppendUvarint(dst, n)
	return binary.AppendUvarint(dst, uint64(time))
}

// KindOf returns the kind of an entry that AppendEntry has begun.
func KindOf(data []byte) Kind { return Kind(data[1]) }

// parseEntry reads an entry. Its payload shares b's memory.
func parseEntry(b []byte) (e entry, err error) {
	if len(b) < 2 {
		return e, fmt.Errorf("%w: it is too short (%d bytes)", errEntry, len(b))
	}
	if b[0] != entryFormat {
		return e, fmt.Errorf("%w: it is of format %d, and this program reads format %d: a newer version of stint is needed", errEntry, b[0], entryFormat)
	}
	e.kind = Kind(b[1])
	b = b[2:]
	var numbers [3]uint64
	for i := range numbers {
		x, w := binary.Uvarint(b)
		if w <= 0 {
			return e, fmt.Errorf("%w: it is truncated", errEntry)
		}
		numbers[i], b = x, b[w:]
	}
	if numbers[2] > 1<<63-1 {
		return e, fmt.Errorf("%w: its timestamp is out of range", errEntry)
	}
	e.term, e.n, e.time, e.payload = numbers[0], numbers[1], int64(numbers[2]), b
	return e, nil
}

// Fence is a fencing token: the term and sequence number of the last accepted entry. The next entry must have the
// next number in the same term, or be the first of a later term.
type Fence struct {
	Term uint64 `json:"term"`
	N    uint64 `json:"n"`
}

// acceptsEntry reports whether e, which Raft appended in logTerm, may be applied. logTerm is later than e.term if
// the leader lost and regained the leadership while e was queued. Such an entry is rejected, because the state may
// have changed in between.
func (f Fence) acceptsEntry(e *entry, logTerm uint64) bool {
	switch {
	case e.term != logTerm:
		return false
	case e.term == f.Term:
		return e.n == f.N+1
	}
	return e.term > f.Term && e.n == 1
}
