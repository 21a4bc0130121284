//go:build unix

package sim

import (
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
	"github.com/stint-dev/stint/cmd/stint/e2e/testnet"
	"github.com/stint-dev/stint/cmd/stint/internal/cli"
	"github.com/stint-dev/stint/cmd/stint/internal/tools"
)

// losses are the ways to lose usage, by the cause that their gap must have. A run has at most one.
var losses = []struct {
	cause      string
	topologies [][]int
	schedule   func(*scheduler)
}{
	{"flush", [][]int{nil, {3}, {1, 1}}, flushDatabase},
	{"restore", [][]int{nil, {1}, {3}}, restoreBackup},
	{"recovery", [][]int{{3}}, recoverQuorum},
	{"lost-shard", [][]int{{1, 1}, {3, 1}}, removeLostShard},
	{"crash", [][]int{nil}, crashWithoutJournal},
}

// loss is one that has happened. Its times are those of the nodes.
type loss struct {
	cause    string
	from, to time.Time // from is zero if all earlier usage may be lost
}

// mayAffect reports whether the export of a month may fail. Requests from before the loss may lack their final cost.
func (l *loss) mayAffect(month time.Time) bool {
	return l != nil && l.from.Add(-defaultTTL).Before(month.AddDate(0, 1, 0)) && !l.to.Before(month)
}

// stint runs a command of the CLI against a node.
func (s *system) stint(n *harness.Node, args ...string) (code int, stdout, stderr string) {
	var server struct{}
	program := &cli.Program{Ready: func() error { return nil }}
	program.Add(append([]*cli.Command{cli.New("serve", "", &server, nil), tools.Recover()}, tools.Commands(program)...)...)
	var out, errs strings.Builder
	code = program.Run(&cli.Process{
		Args: args, Environ: []string{"STINT_ADDR=" + n.Addr()},
		Stdin: strings.NewReader(""), Stdout: &out, Stderr: &errs, Dial: s.Dialer(harness.Operator),
	})
	return code, out.String(), errs.String()
}

func (s *system) mustStint(n *harness.Node, args ...string) {
	s.T.Helper()
	if code, out, errs := s.stint(n, args...); code != 0 {
		s.T.Fatalf("stint %s: exit code %d\n%s%s", strings.Join(args, " "), code, out, errs)
	}
}

func flushDatabase(s *scheduler) {
	s.then(0, func(s *system) {
		s.accounts.beginLoss("flush", time.Time{})
		s.shards[0][0].Must("FLUSHDB")
		s.endLoss()
	}, "lose usage: FLUSHDB")
}

func restoreBackup(s *scheduler) {
	file := func(s *system) string { return filepath.Join(s.dir, "backup") }
	s.then(0, func(s *system) {
		s.accounts.beginLoss("restore", s.calendar())
		s.mustStint(s.shards[0][0], "backup", file(s), "--from", s.shards[0][0].Addr())
	}, "back up")
	s.then(s.between(2*time.Second, 6*time.Second), func(s *system) {
		for _, n := range s.shards[0] {
			n.Kill()
			n.Wipe()
		}
		first := s.shards[0][0]
		s.mustStint(first, "restore", file(s), "--dir", first.Config.Dir)
		s.endLoss()
	}, "lose usage: restore that backup")
}

// recoverQuorum keeps a node that lags.
func recoverQuorum(s *scheduler) {
	t := s.member()
	s.then(0, func(s *system) {
		s.accounts.beginLoss("recovery", s.calendar())
		s.setFaults(t.in(s), t.group(s).Names(), testnet.Fault{Drop: true})
	}, "cut %v off from its group", t)
	s.then(s.between(3*time.Second, 6*time.Second), func(s *system) {
		survivor := t.in(s)
		for _, n := range t.group(s).Without(survivor) {
			n.Kill()
			n.Wipe()
			n.Config.Raft.BootstrapExpect = 0
		}
		s.Heal()
		s.mustStint(survivor, "recover", "--yes", "--addr", survivor.Addr())
		testnet.Eventually(s.T, survivor.Name+" exits", survivor.Crashed)
		survivor.Kill()
		s.endLoss()
		s.Eventually("the empty nodes vote", func() bool { return survivor.Info("RAFT", "INFO").Int("voters") == 3 })
	}, "lose usage: the others lose their disks, and that node recovers")
}

func removeLostShard(s *scheduler) {
	last := len(s.shards) - 1
	s.then(0, func(s *system) {
		s.accounts.beginLoss("lost-shard", time.Time{})
		for _, n := range s.shards[last] {
			n.Kill()
		}
	}, "kill all of %s for good", prefix(last))
	s.then(s.between(time.Second, 6*time.Second), func(s *system) {
		// stint shards remove would wait for signals, which a simulation cannot.
		s.Eventually("the shard is removed", func() bool {
			return done(s.shards[0][0].Do("SHARDS", "REMOVE", fmt.Sprint(last+1), "LOST", "TOKEN", "lost"))
		})
		s.lost = s.shards[last]
		s.endLoss()
	}, "lose usage: remove that shard")
	s.shards = s.shards[:last]
}

func crashWithoutJournal(s *scheduler) {
	s.then(0, func(s *system) {
		n := s.shards[0][0]
		n.Stop()
		s.accounts.beginLoss("crash", s.calendar())
		n.Config.Journal, n.Config.Interval = "off", time.Minute
		n.Start()
	}, "restart without a journal")
	s.then(s.between(2*time.Second, 6*time.Second), func(s *system) {
		n := s.shards[0][0]
		n.Kill()
		n.Config.Journal, n.Config.Interval = "", 0
		s.endLoss()
	}, "lose usage: kill it before it flushes")
}

// endLoss resumes the service. No usage may be lost from then on.
func (s *system) endLoss() {
	s.resume()
	s.accounts.endLoss(s.calendar())
}
