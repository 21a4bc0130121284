package cluster

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// slowSink takes its time for the last sync of a snapshot.
type slowSink struct {
	raft.DiscardSnapshotSink
	sync time.Duration
}

func (s *slowSink) Close() error {
	time.Sleep(s.sync)
	return nil
}

func TestADiskThatHangsDuringASnapshotIsLoggedButStopsNothing(t *testing.T) {
	for sync, wantLines := range map[time.Duration]int{time.Second: 0, time.Hour: 2} {
		synctest.Test(t, func(t *testing.T) {
			var log bytes.Buffer
			disk := &watchedLog{hangAfter: time.Second, logger: slog.New(slog.NewTextHandler(&log, nil))}
			disk.writes.slowAfter = time.Second / 2
			go watchedSink{&slowSink{sync: sync}, disk}.Close()
			time.Sleep(sync - time.Millisecond)
			if !disk.writes.hasSlowWrite(0) || disk.isHung() {
				t.Errorf("after %v, slow is %v and muted is %v", sync, disk.writes.hasSlowWrite(0), disk.isHung())
			}
			time.Sleep(time.Minute)
			synctest.Wait()
			if disk.writes.hasSlowWrite(time.Second) {
				t.Error("the write still counts a minute after its end")
			}
			named := strings.Contains(log.String(), "the disk hangs during a snapshot")
			if strings.Count(log.String(), "\n") != wantLines || named != (wantLines > 0) {
				t.Errorf("after %v, the log is %q", sync, &log)
			}
		})
	}
}
