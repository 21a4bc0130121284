package engine

import "github.com/stint-dev/stint/engine/policy"

// Savepoint runs f and returns its result. If f returns false, its changes are rolled back, and earlier writes are
// kept. Savepoints can be nested. They are available only in Atomic and on an Overlay.
func (tx *Tx) Savepoint(f func() bool) (kept bool) {
	o := tx.overlay
	if o == nil {
		panic("engine: Savepoint called outside Atomic or an Overlay")
	}
	was, db, outer := o.overlayState, tx.db, o.save
	o.save = savepoint{depth: outer.depth + 1, entryCount: len(o.entries), edited: o.edited, readCount: len(o.readSet), mustRetry: o.mustRetry}
	if outer.depth == 0 {
		o.save.old = outer.old // reuse the slice's memory
	}
	o.counted.Save()
	kept = f()
	if kept {
		o.counted.Merge(&was.counted)
		for _, old := range o.save.old {
			h := &o.entries[old.at]
			h.saved = old.saved
			if old.at < outer.entryCount && old.saved < outer.depth {
				outer.old, h.saved = append(outer.old, old), outer.depth
			}
		}
	} else {
		for _, old := range o.save.old {
			was.entries[old.at] = old.overlayEntry
		}
		o.overlayState, tx.db, o.at = was, db, -1
		o.keys.truncate(len(o.entries))
		if o.save.forget {
			o.readSet, o.mustRetry = o.readSet[:o.save.readCount], o.save.mustRetry
		}
	}
	if outer.depth == 0 {
		o.save.reset()
	} else {
		o.save = outer
	}
	return kept
}

// ForgetReads removes the current Savepoint's reads from the read set when it rolls back, so that Atomic does not
// retry if those keys change. Call it only if the Savepoint's function will return false and its result does not
// depend on what it read.
func (tx *Tx) ForgetReads() { tx.overlay.save.forget = true }

// savepoint holds the state needed to roll back a Savepoint.
type savepoint struct {
	depth      uint8        // nesting depth; 0 outside any savepoint
	entryCount int          // number of overlay entries when the savepoint began
	old        []savedEntry // previous values of the entries changed since the savepoint began
	edited     *policy.Set  // the edited policies when the savepoint began

	forget    bool // a rollback also restores readCount and mustRetry: see ForgetReads
	readCount int
	mustRetry bool
}

type savedEntry struct {
	at int
	overlayEntry
}

func (s *savepoint) reset() {
	clear(s.old)
	*s = savepoint{old: s.old[:0]}
}

// saveForRollback saves an entry before its first change within the current Savepoint.
func (o *Overlay) saveForRollback(at int) {
	h := &o.entries[at]
	if at >= o.save.entryCount || h.saved == o.save.depth {
		return
	}
	o.save.old = append(o.save.old, savedEntry{at, *h})
	h.saved = o.save.depth
	if h.v.Object != nil {
		h.v.Object = o.copies.copy(h.v.Kind, h.v.Object)
	}
}
