package engine

import (
	"errors"

	"github.com/stint-dev/stint/engine/limit"
)

// During a rolling upgrade, a transaction may write only what the nodes of the previous release can read. So each
// feature above store.BaseLevel passes one of these gates. A standalone server writes at FormatLevel.

// Level is the highest FormatLevel that the transaction may write to the catalog: see Overlay.Level.
func (tx *Tx) Level() int {
	if o := tx.overlay; o != nil {
		return o.Level
	}
	return FormatLevel
}

// isLevelActive reports whether all nodes of this shard have that format level. It also honours the level passed to
// BeginRead, so it suits features that change the results of reads.
func (tx *Tx) isLevelActive(level int) bool {
	if o := tx.overlay; o != nil {
		return level <= max(o.Level, o.KeyLevel)
	}
	return level <= FormatLevel-int(tx.levelsBehind)
}

// checkKindSupported returns ErrLevel if some nodes of this shard cannot read values of this kind.
func (tx *Tx) checkKindSupported(k limit.Kind) error {
	if !tx.isLevelActive(k.Level()) {
		return ErrLevel
	}
	return nil
}

// errLevelUnconfirmed is distinct from ErrLevel, because the upgrade may be complete.
var errLevelUnconfirmed = errors.New("some shards have not reported their version since this leader started, and may be too old for this command: try again when all shards are up")

// checkCatalogLevel returns an error unless all nodes of all shards are known to have that format level.
func (tx *Tx) checkCatalogLevel(level int) error {
	o := tx.overlay
	switch {
	case level <= tx.Level():
		return nil
	case o != nil && o.LevelUnsure && level <= o.KeyLevel:
		return errLevelUnconfirmed
	}
	return ErrLevel
}
