package embedded

import (
	"cmp"
	"context"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/watch"
)

const (
	maxMembersFile = 1 << 20 // bytes

	// importWait bounds how long a former single server keeps its ports closed while the new cluster imports its
	// state. It is below the 30 s after which a liveness probe gives up.
	importWait = 20 * time.Second
)

// Members reads MembersFile and returns its addresses, sorted.
func (r Raft) Members() ([]string, error) {
	f, err := os.Open(r.MembersFile)
	if err != nil {
		return nil, optionErrorf("members", "the file cannot be read: %v", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxMembersFile+1))
	switch {
	case err != nil:
		return nil, optionErrorf("members", "the file cannot be read: %v", err)
	case len(data) > maxMembersFile:
		return nil, optionErrorf("members", "%s is larger than 1 MiB: is it the right file?", r.MembersFile)
	}
	text, err := input.Text(r.MembersFile, data)
	if err != nil {
		return nil, optionErrorf("members", "%v", err)
	}
	addrs, err := cluster.ParseMembers(text)
	if err != nil {
		if line, fence := input.FindFence(text); line > 0 {
			return nil, optionErrorf("members", "%s: line %d: %s", r.MembersFile, line, fence)
		}
		return nil, optionErrorf("members", "%s: %v", r.MembersFile, err)
	}
	return addrs, nil
}

// checkMembersFile validates Raft.MembersFile. A node that has a Raft log already knows its members. It starts even
// if the file is invalid, so that the cluster does not lose a voter.
func (c *Config) checkMembersFile() error {
	if c.Raft.MembersFile == "" {
		return nil
	}
	if len(c.Raft.Join) > 0 || c.Raft.BootstrapExpect != 0 {
		return optionErrorf("members", "this option replaces --join and --bootstrap-expect: remove them")
	}
	_, err := c.Raft.Members()
	if contents, _ := persist.ScanDir(c.Dir); contents.RaftLog {
		return nil
	}
	return err
}

// declaredMembers is the last valid content of Raft.MembersFile.
type declaredMembers struct{ addrs atomic.Pointer[[]string] }

func (d *declaredMembers) get() []string {
	if addrs := d.addrs.Load(); addrs != nil {
		return *addrs
	}
	return nil
}

// loadMembersFile reads the members file, if one is configured, and makes p use its addresses.
func (s *Server) loadMembersFile(p *cluster.PortConfig) {
	if s.cfg.Raft.MembersFile == "" {
		return
	}
	p.Members = s.members.get
	if addrs, err := s.cfg.Raft.Members(); err != nil {
		s.log.Error("the members file is invalid, so this node starts with the members in its Raft log", "error", s.cfg.rewordError(err))
		s.fileForOption("members").Rejected(err)
	} else {
		s.members.addrs.Store(&addrs)
	}
}

func (s *Server) reloadMembers(_ context.Context, a watch.Attempt) error {
	addrs, err := s.cfg.Raft.Members()
	if err = cmp.Or(a.Confirm(), err); err != nil {
		a.Failed("the members file is rejected, the previous list stays in use", s.log, s.cfg.rewordError(err))
		return err
	}
	s.members.addrs.Store(&addrs)
	s.log.Info(a.Say("the members file is reloaded"), "members", strings.Join(addrs, ", "))
	return nil
}

// awaitStateImport keeps the ports of a former single server closed until the cluster has imported its state. The
// server's existing clients are still sending checks, which a failure mode would otherwise decide.
func (s *Server) awaitStateImport(ctx context.Context) {
	for end := time.Now().Add(importWait); !s.group.Serving() && s.failure.Load() == nil && time.Now().Before(end); {
		if excluded, _ := s.group.Excluded(); excluded == store.ExcludedOutvoted { // split brain: this node is excluded and its failure modes allow nothing, so there is no need to wait
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(readyPoll):
		}
	}
}
