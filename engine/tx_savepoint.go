package engine

import "github.com/stint-dev/stint/engine/policy"

// Savepoint runs f and returns its result. If that is false, it undoes everything that f did with the
// transaction; earlier writes stay. Only transactions of Atomic and of an Overlay have savepoints. f may use
// more of them.
func (tx *Tx) Savepoint(f func() bool) (kept bool) {
	o := tx.overlay
	if o == nil {
		panic("engine: a Savepoint outside of an Overlay")
	}
	was, db, outer := o.overlayState, tx.db, o.save
	o.save = savepoint{depth: outer.depth + 1, entryCount: len(o.entries), edited: o.edited, readCount: len(o.readSet), mustRetry: o.mustRetry}
	if outer.depth == 0 {
		o.save.old = outer.old // reuse its memory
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

// ForgetReads is for the f of a Savepoint that will return false and whose result does not depend on what it
// has read. Atomic then does not run it again if that has changed.
func (tx *Tx) ForgetReads() { tx.overlay.save.forget = true }

// savepoint is what a Savepoint needs to undo f.
type savepoint struct {
	depth      uint8        // how many are running, one within another; 0: none
	entryCount int          // how many keys were held before it
	old        []savedEntry // earlier values of those that it has changed
	edited     *policy.Set  // the policies before it

	forget    bool // see ForgetReads: restore the fields below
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

// saveForRollback saves a held key before a Savepoint changes it.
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
