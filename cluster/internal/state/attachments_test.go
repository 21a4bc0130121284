package state

import (
	"bytes"
	"io"
	"testing"

	"github.com/stint-dev/stint/engine/policy"
)

// withAttachment returns a state at the level of revisions, with one attachment of that name.
func withAttachment(t *testing.T, name string) *State {
	s := clusterAt(t, policy.RevisionsLevel)
	s.level.Store(policy.RevisionsLevel)
	tx := s.o.Keyspace.Begin(1e18)
	defer tx.End()
	take(tx, name, 1)
	if err := tx.EditPolicies(func(set *policy.Set) error { set.Attach(name, "data"); return nil }); err != nil {
		t.Fatal(err)
	}
	return s
}

// watchedReader calls before ahead of each byte.
type watchedReader struct {
	io.Reader
	before func()
}

func (r watchedReader) Read(b []byte) (int, error) {
	r.before()
	return r.Reader.Read(b[:min(len(b), 1)])
}

// A follower's gateways go on matching requests while it installs a snapshot, with the rules in its attachments.
func TestARestoreReplacesTheAttachmentsInOneStep(t *testing.T) {
	s, without := withAttachment(t, "old"), 0
	snapshot := watchedReader{bytes.NewReader(streamOf(t, withAttachment(t, "new"))), func() {
		if s.o.Keyspace.Attachments() == nil {
			without++
		}
	}}
	if err := s.Restore(io.NopCloser(snapshot)); err != nil {
		t.Fatal(err)
	}
	if a := s.o.Keyspace.Attachments(); without > 0 || a.Get("old") != "" || a.Get("new") == "" {
		t.Errorf("there are none during %d reads, and then %v", without, a)
	}
	if err := s.Restore(io.NopCloser(bytes.NewReader(streamOf(t, clusterAt(t, 1))))); err != nil || s.o.Keyspace.Attachments() != nil {
		t.Errorf("after an empty snapshot: %v, %v", s.o.Keyspace.Attachments(), err)
	}
}

// Otherwise an older founder would be admitted, and snapshots with attachments would claim that it can read them.
func TestAnImportRaisesTheLevelToThatOfItsValues(t *testing.T) {
	s := clusterAt(t, shardsLevel)
	snapshot, _, err := s.Adopt(bytes.NewReader(streamOf(t, withAttachment(t, "head"))))
	if err == nil {
		err = s.Restore(io.NopCloser(snapshot))
	}
	if err != nil || s.Level() != policy.RevisionsLevel || s.View().Settings.Level != policy.RevisionsLevel {
		t.Errorf("the level is %d: %v", s.Level(), err)
	}
}
