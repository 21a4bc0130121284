package persist

import (
	"github.com/stint-dev/stint/engine"
)

// keyspace is the part of engine.Keyspace that this package uses. Tests substitute fakes.
type keyspace interface {
	Cut() checkpoint
	Dump() dump
	LoadAll(spawn func(func()), chunks func(load func(chunk []byte) error) error) error
	Latest() int64
	Advance(latest int64)
	Changed() int64
	Count() int64 // approximate number of keys
}

type checkpoint interface {
	dump
	Latest() int64
}

type dump interface {
	Append(dst []byte, max int) (out []byte, more bool)
	Keys() int
	Level() int // format level needed for the changes appended so far
}

// engineKeyspace adapts an engine.Keyspace to the keyspace interface.
type engineKeyspace struct{ *engine.Keyspace }

func (k engineKeyspace) Cut() checkpoint { return k.Keyspace.Cut() }

func (k engineKeyspace) Dump() dump { return k.Keyspace.Dump() }

func (k engineKeyspace) Count() (n int64) {
	for _, keys := range k.Stats(k.Latest()).Keys {
		n += keys
	}
	return n
}
