package engine

import (
	"errors"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// During a rolling upgrade, a transaction may write only what the oldest node can read. A standalone server writes
// at FormatLevel.

// Level is the highest FormatLevel that the transaction may write: see Overlay.Level.
func (tx *Tx) Level() int {
	if o := tx.overlay; o != nil {
		return o.Level
	}
	return FormatLevel
}

// checkKindSupported returns ErrLevel if some nodes of this shard cannot read values of this kind.
func (tx *Tx) checkKindSupported(k limit.Kind) error {
	if !tx.shardSupportsLevel(k.Level()) {
		return ErrLevel
	}
	return nil
}

// shardSupportsLevel reports whether all nodes of this shard can read keys of that format level.
func (tx *Tx) shardSupportsLevel(level int) bool {
	o := tx.overlay
	return o == nil || level <= max(o.Level, o.KeyLevel)
}

// isLevelActive is like shardSupportsLevel, but also honours the level passed to BeginRead. Use it for features
// that change the results of reads.
func (tx *Tx) isLevelActive(level int) bool {
	return FormatLevel-int(tx.levelsBehind) >= level && tx.shardSupportsLevel(level)
}

// isLevelUnconfirmed reports whether tx.Level is below level only because some shards have not reported their
// format level yet.
func (tx *Tx) isLevelUnconfirmed(level int) bool {
	o := tx.overlay
	return o != nil && o.LevelUnsure && o.Level < level && o.KeyLevel >= level
}

// errLevelUnconfirmed is distinct from ErrLevel, because on ErrLevel Layers.Push falls back to replacing all of a
// key's overrides.
var errLevelUnconfirmed = errors.New("some shards have not reported their version since this leader started, and may be too old for this command: try again when all shards are up")

// checkPlansLevel returns an error unless all nodes of all shards are known to have policy.PlansLevel.
func (tx *Tx) checkPlansLevel() error {
	switch {
	case tx.Level() >= policy.PlansLevel:
		return nil
	case tx.isLevelUnconfirmed(policy.PlansLevel):
		return errLevelUnconfirmed
	}
	return ErrLevel
}
