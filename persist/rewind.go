package persist

import "github.com/stint-dev/stint/engine"

// rewind replaces what the reader reads by a state whose latest decision is at now.
func (r *StateReader) rewind(now int64) error {
	ks, err := engine.New(engine.Options{Unwatched: true})
	if err != nil {
		return err
	}
	ks.Advance(now)
	var shifted []byte
	err = r.Each(func(chunk []byte) (err error) {
		if shifted, err = engine.ShiftChunk(shifted[:0], chunk, r.Latest(), now); err != nil {
			return err
		}
		return ks.Load(shifted)
	})
	r.merged = ks
	return err
}
