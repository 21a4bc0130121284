package cluster

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/store"
)

// Version 9 of the node protocol allows words in forwarded requests that an older leader would reply an error to. A batch
// with such words follows newArgsMarker, which that leader reads as an unknown command. It then refuses the batch as a whole,
// and gets it again without the words. The format level could not tell: it is unknown after a restart, and each shard has
// its own.

// newArgsMarker is a batch with the one command V9.
const newArgsMarker = "\x01\x00\x00\x01\x02V9"

// adaptBatchToPeerVersion returns the batch of a ticket as the node with that ID gets it, and what the payload begins with.
func adaptBatchToPeerVersion(cfg *Config, pb *pendingBatch, node string) (_ *store.Batch, payload []byte) {
	hasNewArgs := func(r *store.Request) bool { return r.Cmd != scriptCmd && cfg.HasNewWords(r) }
	pb.markedFor = ""
	found := false
	for i := 0; cfg.HasNewWords != nil && !found && i < len(pb.batch.Requests); i++ {
		found = hasNewArgs(&pb.batch.Requests[i])
	}
	if !found {
		return pb.batch, nil
	}
	if node != pb.olderNode {
		pb.markedFor = node
		return pb.batch, []byte(newArgsMarker)
	}
	older := &store.Batch{Requests: slices.Clone(pb.batch.Requests), Atomic: pb.batch.Atomic, Prepare: pb.batch.Prepare}
	for i := range older.Requests {
		if r := &older.Requests[i]; hasNewArgs(r) {
			r.Args = cfg.WithoutNewWords(r)
		}
	}
	return older, nil
}

// warnOfOlderLeader logs once that a leader gets checks without their new words.
func (g *Group) warnOfOlderLeader(node string) {
	warned := g.warnedOfOlderLeader.Swap(true)
	if !warned {
		g.log.Warn("checks are decided without UNLESSBLOCKED, because blocks of addresses need stint 0.5: upgrade the leader", "leader", node)
	}
}

func trimNewArgsMarker(payload []byte) []byte {
	return bytes.TrimPrefix(payload, []byte(newArgsMarker))
}
