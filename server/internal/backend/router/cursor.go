package router

// CursorShard returns the shard ID in a SCAN cursor. The scan continues on the first shard with at least this ID.
func CursorShard(cursor uint64) int { return int(cursor >> cursorBits) }

// FirstCursor returns the SCAN cursor that starts at the given shard, skipping shards with lower IDs.
func FirstCursor(shard int) uint64 { return uint64(shard) << cursorBits }
