package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/cluster"
	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/persist"
	"github.com/stint-dev/stint/server/command"
	"github.com/stint-dev/stint/server/introspect"
	"github.com/stint-dev/stint/server/pubsub"
)

// node is a server's place in a cluster, of which it may be the only node, and the lock of
// its folder.
type node struct {
	lock  *persist.DirLock
	group *cluster.Group
}

// openNode locks the folder and opens what is in it.
func (s *service) openNode() (err error) {
	dir := s.stateDir()
	n := new(node)
	if n.lock, err = persist.LockDir(dir); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = n.lock.Release()
		}
	}()
	holds, err := folderContents(dir)
	if err == nil {
		err = holds.usable(dir, s.Durability)
	}
	if err == nil && holds.file {
		err = bringState(dir, s.log)
	}
	if err != nil {
		return err
	}
	conf := cluster.Config{
		NodeID: s.NodeID, Dir: dir, Keyspace: s.ks,
		Executor:        &command.Executor{Table: commands, Rules: s.catalog(), Debug: s.EnableDebugCommand, Log: s.log, MaxOutput: int(s.MaxOutput)},
		Begin:           func(tx *engine.Tx) { _ = s.policies.Begin(tx) }, // before the first decision as the leader
		Lookup:          lookup,
		Heard:           messages.Heard,
		SlowRead:        slowRead,
		Clients:         s.clientAddrs(),
		Version:         buildVersion(),
		DecisionTimeout: time.Duration(s.DecisionTimeout),
		ElectionTimeout: time.Duration(s.ElectionTimeout),
		Frozen:          (*int64)(s.DebugClock),
		Now:             skewedClock(s.Config),
		Logger:          s.log,
		Fatal: func(err error) {
			s.log.Error("this node must not go on", "error", err)
			s.fatal <- err
			// A disk that hangs may keep even the stop from ending.
			time.AfterFunc(stopLimit, func() { os.Exit(exitFailure) })
		},
	}
	if conf.NodeID == "" {
		conf.NodeID = cluster.SoloNode
	}
	if s.EnableDebugCommand {
		if n, err := strconv.ParseInt(os.Getenv("STINT_TEST_SNAPSHOT_BYTES"), 10, 64); err == nil {
			conf.SnapshotBytes = n
		}
	}
	if s.clustered() {
		var l net.Listener
		if l, err = net.Listen("tcp", s.RaftAddr); err != nil {
			return listenError(err, "raft-addr")
		}
		defer func() {
			if err != nil {
				_ = l.Close()
			}
		}()
		conf.Port = &cluster.PortConfig{Listener: l, Advertise: s.advertised(), Join: s.Join, Expect: int(s.BootstrapExpect)}
		if conf.Port.ServerTLS, conf.Port.ClientTLS, err = s.raftTLS(); err != nil {
			return err
		}
	}
	snapshots, err := persist.OpenSnapshots(filepath.Join(dir, persist.SnapshotDir), persist.SnapshotOptions{Logger: s.log})
	if err != nil {
		return err
	}
	conf.Snapshots = snapshots
	raftLog, err := persist.OpenLog(filepath.Join(dir, persist.LogFileName), persist.LogOptions{NoSync: cluster.SeededNoSync(), Logger: s.log})
	if err != nil {
		return err
	}
	// A node whose newest snapshot is damaged must not go on from an older one that
	// the log does not reach back to: it would have forgotten what it has promised.
	if err := snapshots.Check(raftLog); err != nil {
		return errors.Join(err, raftLog.Close())
	}
	conf.Log = raftLog
	if n.group, err = cluster.Open(conf); err != nil {
		return errors.Join(err, raftLog.Close())
	}
	s.node = n
	return nil
}

// close ends the node's part and gives the folder back.
func (n *node) close(ctx context.Context) error {
	return errors.Join(n.group.Close(ctx), n.lock.Release())
}

// bringState makes a single server's state the one that the cluster begins with. The file
// stays, under another name.
func bringState(dir string, log *slog.Logger) error {
	dest := filepath.Join(dir, cluster.ImportFile)
	file := filepath.Join(dir, persist.FileName)
	if err := writeImport(file, dest); err != nil {
		return err
	}
	if err := os.Rename(file, file+".imported"); err != nil {
		return errors.Join(fmt.Errorf("put the state file aside: %w", err), os.Remove(dest))
	}
	log.Info("the state of a single node becomes that of the cluster", "file", file+".imported")
	return nil
}

// writeImport makes a state file into a file that a cluster begins with.
func writeImport(source, dest string) (err error) {
	tmp := dest + ".new"
	out, err := os.OpenFile(tmp, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("write the state for the cluster: %w", err)
	}
	defer func() {
		if err != nil {
			_ = out.Close()
			_ = os.Remove(tmp)
		}
	}()
	state, err := persist.OpenState(source)
	if err != nil {
		return err
	}
	defer state.Close()
	err = cluster.WriteImport(out, state.Latest(), state.Each)
	if err == nil {
		err = out.Sync()
	}
	if err == nil {
		err = out.Close()
	}
	if err == nil {
		err = os.Rename(tmp, dest)
	}
	if err != nil {
		return fmt.Errorf("write the state for the cluster: %w", err)
	}
	return nil
}

// commands describes all commands. It belongs to no server, so it runs none of those about
// one.
var commands = introspect.NewTable(shared)

// shared has what the commands that Raft runs share with the server: the scripts and the messages.
var shared = &introspect.Server{Messages: messages}

// messages passes on what clients of a cluster publish.
var messages = new(pubsub.Hub)

// lookup finds the number of a command by its words.
func lookup(args [][]byte) (int32, bool) {
	c := commands.Called(args) // the other node has looked at how many words there are
	if c == nil || !c.Store() {
		return 0, false
	}
	return c.Index(), true
}

// slowRead says whether a command only reads and may take long.
func slowRead(cmd int32) bool {
	f := commands.All[cmd].Flags
	return f&command.Slow != 0 && f&command.Write == 0
}

// clientAddrs are the addresses that others are told to reach this node at.
func (c *Config) clientAddrs() []string {
	if len(c.ClientAdvertise) > 0 {
		return c.ClientAdvertise
	}
	var addrs []string
	for _, a := range c.Addr {
		if !strings.HasPrefix(a, "unix:") {
			addrs = append(addrs, a)
		}
	}
	return addrs
}

// skewedClock is the wall clock of a node under test, which may be wrong; nil for
// the real one.
func skewedClock(cfg *Config) func() time.Time {
	d, err := time.ParseDuration(os.Getenv("STINT_TEST_CLOCK_OFFSET"))
	if !cfg.EnableDebugCommand || err != nil || d == 0 {
		return nil
	}
	return func() time.Time { return time.Now().Add(d) }
}
