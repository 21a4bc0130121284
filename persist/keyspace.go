package persist

import (
	"github.com/stint-dev/stint/engine"
)

// keyspace is what persist needs of an engine.Keyspace. Tests use others.
type keyspace interface {
	Cut() checkpoint
	Dump() dump
	LoadAll(spawn func(func()), chunks func(load func(chunk []byte) error) error) error
	Latest() int64
	Advance(latest int64)
	Changed() int64
	Count() int64 // keys, about
}

type checkpoint interface {
	dump
	Latest() int64
}

type dump interface {
	Append(dst []byte, max int) (out []byte, more bool)
	Keys() int
	Level() int // engine.FormatLevel of what was appended so far
}

// engineKeyspace makes an engine.Keyspace a keyspace.
type engineKeyspace struct{ *engine.Keyspace }

func (k engineKeyspace) Cut() checkpoint { return k.Keyspace.Cut() }

func (k engineKeyspace) Dump() dump { return k.Keyspace.Dump() }

func (k engineKeyspace) Count() (n int64) {
	for _, keys := range k.Stats(k.Latest()).Keys {
		n += keys
	}
	return n
}
