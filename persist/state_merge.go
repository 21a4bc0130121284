package persist

import "github.com/stint-dev/stint/engine"

// hasPatches reports whether the file is intact and holds patches. They must not leave this package: only a keyspace
// that is not being swept can replay them, and older releases cannot read them.
func (r *StateReader) hasPatches() (found bool) {
	err := r.forEachChunk(func(chunk []byte) error {
		return engine.VisitChunk(chunk, func(c *engine.Change) error {
			found = found || c.Op == engine.OpPatch
			return nil
		})
	})
	return found && err == nil
}

// mergeJournalAndPatches loads the file and its journal into r.merged, if it names one or holds patches. Unlike whole values,
// neither can be passed on.
func (r *StateReader) mergeJournalAndPatches() error {
	if r.hdr.journal.Stream == 0 && !r.hasPatches() {
		return nil
	}
	ks, err := engine.New(engine.Options{Unwatched: true})
	if err != nil {
		return err
	}
	if err := r.load(engineKeyspace{ks}); err != nil {
		return stateFileError(r.path, err)
	}
	r.merged = ks
	done, err := r.replayJournal(ks)
	if r.hdr.journal.Stream != 0 {
		done.warnOfLoss(ks, func(message string, _ ...any) { r.warning = message })
	}
	return err
}

// forEachMergedChunk is Each after merge.
func (r *StateReader) forEachMergedChunk(use func(changes []byte) error) (err error) {
	var chunk []byte
	for all, more := r.merged.Dump(), true; more && err == nil; {
		chunk, more = all.Append(chunk[:0], chunkBytes)
		if len(chunk) > 0 {
			err = use(chunk)
		}
	}
	return err
}
