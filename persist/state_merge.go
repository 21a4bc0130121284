package persist

import "github.com/stint-dev/stint/engine"

// hasPatches reports whether the file is intact and holds patches. They must not leave this package: only a keyspace
// that is not being swept can replay them, and older releases cannot read them.
func (r *StateReader) hasPatches() (found bool) {
	err := r.chunks(func(chunk []byte) error {
		return engine.VisitChunk(chunk, func(c *engine.Change) error {
			found = found || c.Op == engine.OpPatch
			return nil
		})
	})
	return found && err == nil
}
