package raftlog

import "github.com/hashicorp/raft-wal/types"

const cacheBytes = 4 << 20

// recordCache holds the newest records, which Raft reads back at once to replicate and apply them. It is bounded in
// bytes, unlike raft.LogCache, because a single entry can take megabytes.
type recordCache struct {
	first   uint64 // index of records[0]
	records [][]byte
	bytes   int
}

func (c *recordCache) get(index uint64) []byte {
	if i := index - c.first; i < uint64(len(c.records)) {
		return c.records[i]
	}
	return nil
}

// add caches a batch of consecutive records. If the batch does not follow the last cached record, as after a
// truncation, the cache is cleared first.
func (c *recordCache) add(batch []types.LogEntry) {
	if first := batch[0].Index; first != c.first+uint64(len(c.records)) {
		*c = recordCache{first: first}
	}
	for _, e := range batch {
		c.records = append(c.records, e.Data)
		c.bytes += len(e.Data)
	}
	for c.bytes > cacheBytes {
		c.bytes -= len(c.records[0])
		c.records[0] = nil
		c.first, c.records = c.first+1, c.records[1:]
	}
}
