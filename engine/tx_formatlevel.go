package engine

import (
	"errors"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
)

// Level is the highest FormatLevel that the transaction may write: see Overlay.Level.
func (tx *Tx) Level() int {
	if o, ok := tx.b.(*Overlay); ok {
		return o.Level
	}
	return FormatLevel
}

// canRead returns ErrLevel if some nodes of the cluster cannot read values of this kind.
func (tx *Tx) canRead(k limit.Kind) error {
	if !tx.hasKeyLevel(k.Level()) {
		return ErrLevel
	}
	return nil
}

// hasKeyLevel reports whether all nodes of this shard can read keys of that format level.
func (tx *Tx) hasKeyLevel(level int) bool {
	o, held := tx.b.(*Overlay)
	return !held || level <= max(o.Level, o.KeyLevel)
}

// errUnheardShard is not ErrLevel, because after that an override replaces all others.
var errUnheardShard = errors.New("not every shard has answered since this leader started, so it may be too old for this: try again when all are up")

// checkPlansLevel returns an error unless all nodes of all shards are known to have policy.PlansLevel.
func (tx *Tx) checkPlansLevel() error {
	o, held := tx.b.(*Overlay)
	switch {
	case !held || o.Level >= policy.PlansLevel:
		return nil
	case o.LevelUnsure && o.KeyLevel >= policy.PlansLevel:
		return errUnheardShard
	}
	return ErrLevel
}
