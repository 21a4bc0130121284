package cluster

import (
	"bytes"
	"slices"

	"github.com/stint-dev/stint/engine/store"
)

// Version 9 of the node protocol allows new arguments in forwarded requests, such as UNLESSBLOCKED. An older leader
// would reply to them with an error. A batch that uses them is prefixed with newArgsMarker, which an older leader
// parses as an unknown command. That leader rejects the whole batch, and the sender resends it without the new
// arguments. The format level cannot be used to detect an older leader: it is unknown after a restart, and differs
// between shards.

// newArgsMarker is the encoding of a batch whose only command is "V9".
const newArgsMarker = "\x01\x00\x00\x01\x02V9"

// adaptBatchToPeerVersion returns the batch to send to the given node, and the prefix of the payload. A batch with
// new arguments gets newArgsMarker as its prefix. If the node has already rejected the marker, the new arguments
// are removed instead.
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

// warnOfOlderLeader logs, once, that new arguments are being removed from checks because the leader is too old.
func (g *Group) warnOfOlderLeader(node string) {
	warned := g.warnedOfOlderLeader.Swap(true)
	if !warned {
		g.log.Warn("checks are decided without UNLESSBLOCKED, because blocks of addresses need stint 0.5: upgrade the leader", "leader", node)
	}
}

func trimNewArgsMarker(payload []byte) []byte {
	return bytes.TrimPrefix(payload, []byte(newArgsMarker))
}
