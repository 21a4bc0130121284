package command

import (
	"encoding/binary"
	"slices"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/internal/traits"
)

// HasNewWords reports whether a request may contain UNLESSBLOCKED. A leader older than 0.5 would reject that
// option, so WithoutNewWords removes it.
func (t *Table) HasNewWords(r *store.Request) bool {
	cmd := t.All[r.Cmd]
	mayHave := cmd.check != check.NoCommand || cmd.Traits.Route == traits.ByBorrow || cmd.Traits.Route == traits.ByQueue
	return mayHave && slices.ContainsFunc(r.Args, check.IsUnlessBlocked[[]byte])
}

// WithoutNewWords returns the request's arguments without UNLESSBLOCKED, for a leader older than 0.5.
func (t *Table) WithoutNewWords(r *store.Request) [][]byte {
	if t.All[r.Cmd].Traits.Route != traits.ByQueue {
		return check.WithoutUnlessBlocked(r.Args)
	}
	var stripped [][]byte
	copied := 0
	t.EachQueued(r.Args, func(cmd *Command, first int, args [][]byte) {
		kept := check.WithoutUnlessBlocked(args)
		head := binary.AppendUvarint(slices.Clone(r.Args[first-1][:3]), uint64(len(kept))) // same header format as Transaction.Queued
		head = binary.AppendUvarint(head, uint64(cmd.Index()))
		stripped = append(append(append(stripped, r.Args[copied:first-1]...), head), kept...)
		copied = first + len(args)
	})
	return append(stripped, r.Args[copied:]...)
}
