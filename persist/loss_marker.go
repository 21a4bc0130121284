package persist

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/engine/gap"
	"github.com/stint-dev/stint/persist/internal/datadir"
	"github.com/stint-dev/stint/persist/internal/durable"
	"github.com/stint-dev/stint/persist/internal/fileerr"
)

// The state file alone cannot tell whether usage was lost after its last flush. So a marker lies beside it from a start
// until a clean stop, and from a restore until the next start. Older versions ignore it.

// MarkerSuffix makes the name of a state file that of its marker.
const MarkerSuffix = ".marker"

const (
	markerVersion  = 1
	maxMarkerBytes = 4096
	// rollbackTime is how soon after its last flush the backup of a rollback is restored.
	rollbackTime = time.Hour
	// journaledAt is the offset of the digit of marker.Journaled. It is overwritten in place, which a full disk allows.
	journaledAt = int64(len(`{"journaled":`))
)

// marker is the content of that file, as JSON.
type marker struct {
	Journaled int      `json:"journaled"` // 1: the journal has every change since the last flush; 0: it may not
	Version   int      `json:"version"`
	Running   bool     `json:"running"`       // a server has started, and has not stopped cleanly
	Boot      string   `json:"boot"`          // of that server's host, whose page cache holds the journal; "": unknown
	Writer    string   `json:"writer"`        // that server's Options.Version
	Tx        uint64   `json:"tx"`            // of the state file when the marker was written
	Created   int64    `json:"created"`       // of that file
	At        int64    `json:"at"`            // when the server has started or the backup was restored, unix ns
	Rollback  bool     `json:"rollback"`      // the backup lacks nothing if an older version starts on it: see markRestored
	Loss      gap.Loss `json:"loss,omitzero"` // that the state file has no gap for yet
}

// readMarker returns the marker of a state file, or the zero one. An unreadable one has no journal to vouch for.
func readMarker(path string, hdr *header) (m marker) {
	f, err := fileerr.OpenRegular(path + MarkerSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return m
	}
	if err == nil {
		defer f.Close()
		err = json.NewDecoder(io.LimitReader(f, maxMarkerBytes)).Decode(&m)
	}
	if err != nil || m.Version != markerVersion {
		return marker{Version: markerVersion, Running: true}
	}
	switch {
	case hdr.created != m.Created || hdr.tx < m.Tx: // another file was put in its place
		return marker{Loss: gap.Loss{Cause: gap.Restore, From: hdr.saved}}
	case hdr.tx != m.Tx && (!m.Running || hdr.writtenBy != m.Writer):
		return marker{Loss: m.lossBeforeOtherVersion()}
	}
	return m
}

// lossBeforeOtherVersion returns what was lost before a version that ignores markers ran. Neither the time of a crash nor
// that of the next start is known any more.
func (m marker) lossBeforeOtherVersion() (loss gap.Loss) {
	if m.Loss != (gap.Loss{}) && !m.Rollback {
		loss = m.Loss
		loss.To = m.At
	}
	if m.Running && m.Journaled == 0 {
		loss = loss.Join(gap.Loss{Cause: gap.Crash, From: m.At})
	}
	return loss
}

// write replaces the marker of the state file at path, and returns it open.
func (m marker) write(path string, disk *durable.Disk) (*os.File, error) {
	m.Version = markerVersion
	text, _ := json.Marshal(m) // it has only numbers and texts
	f, err := os.OpenFile(path+MarkerSuffix+datadir.TempSuffix, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	_, err = f.Write(append(text, '\n'))
	if err == nil && !disk.NoSync {
		err = f.Sync()
	}
	if err == nil {
		err = disk.Rename(f.Name(), path+MarkerSuffix)
	}
	// A server's marker that has its name is in force, synced or not, so setJournaled needs the file.
	if errors.Is(err, durable.ErrNameNotSynced) && (m.Running || durable.IsUnsyncable(err)) {
		return f, nil
	}
	if err != nil {
		return nil, errors.Join(err, f.Close(), os.Remove(f.Name()))
	}
	return f, nil
}

// Loss returns what the state may lack: because it is a backup, or because its server stopped with changes that neither
// a flush nor the journal has kept.
func (r *StateReader) Loss() gap.Loss {
	m, h := readMarker(r.path, r.hdr), r.hdr
	loss := m.Loss
	if h.looksLikeBackup() {
		loss = loss.Join(gap.Loss{Cause: gap.Restore, From: h.saved})
	}
	covered := m.Journaled == 1 && m.Boot != "" && m.Boot == bootID()
	if (m.Running && !covered) || r.journalMissing {
		// The last flush began at its latest decision, and ended a little later.
		loss = loss.Join(gap.Loss{Cause: gap.Crash, From: min(h.saved, cmp.Or(h.latest, h.saved))})
	}
	return loss
}

// looksLikeBackup reports whether the file has keys without ever having had a flush, as the backup of a running server has
// if it was copied into place by hand.
func (h *header) looksLikeBackup() bool { return h.sequence == 0 && h.base.chunks > 0 }

// RestoreLoss returns what the state lacks if it is restored as a backup.
func (r *StateReader) RestoreLoss() gap.Loss {
	return r.Loss().Join(gap.Loss{Cause: gap.Restore, From: r.hdr.saved})
}

// markRestored notes that the state file at path, whose name will be dest, is a backup, so that
// the next start of this version stores a gap.
//
// A rollback lowers the format level by stopping the server, backing it up and restoring that for the older version,
// which loses nothing. So a backup that version has just made of a stopped server leaves no gap if another starts on it.
func markRestored(path, dest, version string, disk *durable.Disk) error {
	r, err := openReader(path, true)
	if err != nil {
		return err
	}
	defer r.Close()
	h, now := r.hdr, time.Now()
	ofStopped := h.sequence > 0 || h.created != h.saved
	m := marker{Tx: h.tx, Created: h.created, At: now.UnixNano(), Loss: gap.Loss{Cause: gap.Restore, From: h.saved}}
	m.Rollback = ofStopped && releaseOf(h.writtenBy) == releaseOf(version) && now.Sub(time.Unix(0, h.saved)) < rollbackTime
	f, err := m.write(dest, disk)
	if err != nil {
		return fmt.Errorf("mark the state as restored: %w", err)
	}
	return f.Close()
}

// releaseOf cuts the commit off a version.
func releaseOf(version string) string {
	release, _, _ := strings.Cut(version, "+")
	return release
}

// runMarker keeps the marker of a running server.
type runMarker struct {
	mu      sync.Mutex // the journal stops on any goroutine
	content marker
	file    *os.File // nil: it could not be written
	current bool     // it was written after this start's first transactions
	warned  bool     // of a failed write
}

// recordStart writes the marker of a start. loss stays in it until flushed is called.
func (m *runMarker) recordStart(st *State, loss gap.Loss) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.content = marker{Running: true, Boot: bootID(), Writer: st.o.Version, Tx: st.hdr.tx, Created: st.hdr.created, At: st.o.now().UnixNano(), Loss: loss}
	if st.o.Journal {
		m.content.Journaled = 1 // nothing is decided before the journal has started or failed
	}
	m.rewrite(st)
}

// recordFlush follows a successful flush, which has stored the gap of an earlier loss. It also replaces a marker that has gone, or whose state file has.
func (m *runMarker) recordFlush(st *State) {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, err := os.Lstat(st.path + MarkerSuffix)
	if !m.current || err != nil || m.content.Created != st.hdr.created {
		m.content.Loss, m.content.Created = gap.Loss{}, st.hdr.created
		m.content.Tx = st.hdr.tx // so that a copy from before this start is known as older
		m.current = m.rewrite(st)
	}
}

func (m *runMarker) rewrite(st *State) (written bool) {
	f, err := m.content.write(st.path, st.o.disk)
	if err != nil {
		if !m.warned {
			m.warned = true
			st.o.Logger.Warn("the marker of a running server cannot be written, so a crash may leave no gap for exports", "error", err)
		}
		return false
	}
	m.closeFile()
	m.file = f
	return true
}

// setJournaled records whether the journal has every change since the last flush. It asks under the lock, so that a
// journal that stops meanwhile has the last word.
func (m *runMarker) setJournaled(complete func() bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	journaled := 0
	if complete() {
		journaled = 1
	}
	if journaled != m.content.Journaled && m.file != nil {
		_, _ = m.file.WriteAt([]byte{'0' + byte(journaled)}, journaledAt) // a disk that fails here can record nothing
	}
	m.content.Journaled = journaled
}

// recordStop removes the marker if everything is flushed.
func (m *runMarker) recordStop(st *State, flushed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closeFile()
	if flushed && os.Remove(st.path+MarkerSuffix) == nil {
		_ = st.o.disk.SyncDir(st.dir) // at worst, a power loss leaves a gap without need
	}
}

func (m *runMarker) closeFile() {
	if m.file != nil {
		_ = m.file.Close()
		m.file = nil
	}
}
