package control

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/internal/revision"
)

// This file reports a node's local configuration files to the leader, which adopts the files of the majority.

type nodeReport struct {
	ID string `json:"id"`
	revision.Report
}

// reportAck is the leader's response to a report.
type reportAck struct {
	OK      bool   `json:"ok"`
	Seq     uint64 `json:"seq"`
	Refused string `json:"refused,omitempty"` // why files that a majority supports were not adopted
}

// maxErrorText is the maximum length in bytes of an error in a report. The node's log has the full text.
const maxErrorText = 400

func shortErrorText(err error) string {
	if err == nil {
		return ""
	}
	line, _, _ := strings.Cut(err.Error(), "\n")
	return strings.ToValidUTF8(line[:min(len(line), maxErrorText)], "")
}

// localReport builds a report of the files that this node has currently loaded. The stored report may be older.
func (c *Controller) localReport(m members) *nodeReport {
	self := m.byID[m.self]
	r := revision.Report{Node: self.NodeID, Shard: self.shard, Users: c.o.Users(), Files: map[revision.Kind]revision.FileReport{}}
	if _, single := c.o.Cluster.(standalone); single {
		r.Users = "" // there are no peers to compare with
	}
	for _, f := range c.o.Files {
		loaded, err := f.Loaded()
		report := revision.FileReport{Path: strings.ToValidUTF8(f.Path, "?")}
		if loaded != nil {
			report.Digest, err = loaded.Digest, errors.Join(err, loaded.Check())
		}
		report.Error = shortErrorText(err)
		r.Files[f.Kind] = report
	}
	r.Trouble = shortErrorText(c.o.Rules.Trouble())
	return &nodeReport{m.self, r}
}

// shouldStoreReport reports whether r differs from the node's stored report. A deployment without configuration
// files or ACL users stores no reports.
func shouldStoreReport(s *revision.State, r *nodeReport) bool {
	return !s.Has(r.ID, r.Report) && (!s.Empty() || len(r.Files) > 0 || r.Users != "")
}

// batchWait bounds how long a report waits for another file that is changing. Files that are edited together thus become
// one revision, and a rule does not arrive before its policy.
const batchWait = 3 * time.Second

func (c *Controller) reportIfChanged(ctx context.Context) error {
	m := c.members()
	if !shouldStoreReport(c.State(), c.localReport(m)) {
		return nil
	}
	if !m.has(m.self) || m.leader == "" {
		return errNoLeader
	}
	changing := func(f File) bool { return f.Changing(ctx) }
	for end := time.Now().Add(batchWait); slices.ContainsFunc(c.o.Files, changing) && time.Now().Before(end); {
		select {
		case <-c.wake:
		case <-time.After(retryEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	unlock, err := lock(ctx, c.reporting)
	if err != nil {
		return err
	}
	defer unlock()
	_, err = c.sendReport(ctx)
	return err
}

// sendReport sends this node's report to the leader. The caller holds c.reporting.
func (c *Controller) sendReport(ctx context.Context) (*reportAck, error) {
	for seq := c.State().Reports[c.members().self].Seq; ; {
		own := c.localReport(c.members())
		own.Seq = seq
		r, err := c.callLeader(ctx, &request{Report: own})
		switch {
		case hasCode(err, Unclear):
			c.reportedSeq = seq + 1
			return nil, err
		case err != nil:
			return nil, err
		case r.Stored == nil:
			return nil, errUpgrading
		case r.Stored.OK:
			c.reportedSeq = r.Stored.Seq
			return r.Stored, nil
		case ctx.Err() != nil:
			return nil, errNoLeader
		}
		seq = r.Stored.Seq // this node's copy of the state is behind
	}
}

// Reload calls load to reload the files, and then sends one report for all of them. If that report completes a
// majority, Reload returns after the files are adopted. After an error, Run keeps retrying.
func (c *Controller) Reload(ctx context.Context, load func()) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	defer c.Wake()
	unlock, err := lock(ctx, c.reporting)
	load()
	if err != nil {
		return err
	}
	defer unlock()
	// Also send a report if this node has not applied its own last report yet (Seq < c.reportedSeq). Otherwise
	// reverting a file edit would look like no change.
	s, own := c.State(), c.localReport(c.members())
	if !shouldStoreReport(s, own) && s.Refused == "" && s.Reports[own.ID].Seq >= c.reportedSeq {
		return nil
	}
	stored, err := c.sendReport(ctx)
	c.activateRevision()
	switch {
	case err != nil:
		err = &Error{toError(err).Code, "the files were reloaded, but cannot take effect until they are reported to the leader; this node keeps retrying: " + err.Error()}
		c.o.Log.Warn(err.Error())
		return err
	case stored.Refused != "":
		return &Error{Invalid, stored.Refused}
	}
	return nil
}

// documentKey names a document that the leader needs for an adoption.
type documentKey struct {
	Kind   revision.Kind `json:"kind"`
	Digest string        `json:"digest"`
}

func (c *Controller) serveFetch(w documentKey) map[revision.Kind][]byte {
	if p := c.findLocalDocument(w); p != nil {
		return map[revision.Kind][]byte{w.Kind: []byte(p.Packed())}
	}
	return nil
}
