package cluster

import (
	"time"

	"github.com/hashicorp/raft"
)

// watchedSink times the writes of a snapshot, whether this node takes or installs it.
type watchedSink struct {
	raft.SnapshotSink
	disk *watchedLog
}

func (s watchedSink) Write(b []byte) (int, error) {
	defer s.disk.watchSnapshotWrite()()
	return s.SnapshotSink.Write(b)
}

func (s watchedSink) Close() error {
	defer s.disk.watchSnapshotWrite()()
	return s.SnapshotSink.Close()
}

func (s watchedSink) Cancel() error {
	defer s.disk.watchSnapshotWrite()()
	return s.SnapshotSink.Cancel()
}

// watchSnapshotWrite logs a write that hangs. Unlike a write to the log, such a write neither mutes nor stops the node,
// because no commit waits for it, and the last sync of a large snapshot may take long on a healthy disk.
func (w *watchedLog) watchSnapshotWrite() (end func()) {
	begun := w.writes.beginWrite()
	patience := 2 * w.hangAfter
	logged := make(chan struct{})
	hangTimer := time.AfterFunc(patience, func() {
		w.logger.Warn("the disk hangs during a snapshot", "dir", w.dir, "for", patience)
		close(logged)
	})
	return func() {
		took := w.writes.endWrite(begun)
		if !hangTimer.Stop() {
			<-logged
			w.logger.Warn("the snapshot continues", "dir", w.dir, "after", took.Round(time.Millisecond))
		}
	}
}
