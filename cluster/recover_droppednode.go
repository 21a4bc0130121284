package cluster

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/cluster/internal/state"
	"github.com/stint-dev/stint/engine"
)

// supersession finds out whether one of this node's fellow voters has recovered the cluster without it. The dropped
// nodes may be a quorum of the old cluster, and would then be a second limiter behind the same load balancer.
type supersession struct {
	why atomic.Pointer[string] // nil: no such voter was found
}

// watch is the goroutine that asks the voters that are not known to be alive, until one has recovered. The first round
// comes before any election. An ID stays with its directory, and only a recovery gives that another cluster.
func (s *supersession) watch(g *Group, calls port.Foreign) {
	select {
	case <-g.ctx.Done():
		return
	case <-g.ready:
	}
	for {
		ids := map[string]string{} // by address
		var addrs []string
		for _, n := range g.nodes(nil, g.config(), g.raft.State() == raft.Leader) {
			if n.Voter && !n.Alive {
				ids[n.Addr], addrs = n.ServerID, append(addrs, n.Addr)
			}
		}
		found, _ := peer.ProbeAll(addrs, func(addr string) (peer.Info, error) { return peer.Probe(g.ctx, calls, addr, ids[addr]) })
		recovered := func(n peer.Info) bool { return n.Member && n.Cluster != g.cluster() && !n.HasMember(string(g.id)) }
		if i := slices.IndexFunc(found, recovered); i >= 0 {
			why := whyDropped(found[i].Node, g.cfg.NodeID, g.cfg.Clients)
			s.why.Store(&why)
			g.log.Error("this node serves no clients any more", "why", why)
			g.signalChange()
			return
		}
		select {
		case <-g.ctx.Done():
			return
		case <-time.After(g.cfg.ElectionTimeout):
		}
	}
}

// whyDropped puts the backup first: a survivor that has lagged lacks usage which only the dropped nodes have.
func whyDropped(survivor, node string, clients []string) string {
	from := "ADDR"
	if len(clients) > 0 {
		from = clients[0]
	}
	return fmt.Sprintf("node %[1]s has recovered the cluster from a quorum loss without this node, %[2]s, which may have usage that %[1]s lacks. "+
		"First back it up: stint backup %[2]s.backup --from %[3]s. Then either restore that as a new cluster, or keep the recovered one: "+
		"stop %[2]s, move its data directory away and start it again", survivor, node, from)
}

// backUpDropped returns the state of a node that a recovery has dropped, as a recovery on this node would have made it.
// The node may have no leader, and its own state then lacks the end of its log. So the log is applied to a second state,
// which takes as much memory again until the reader is closed.
func backUpDropped(g *Group) (io.ReadCloser, error) {
	scratch, err := engine.New(engine.Options{})
	if err != nil {
		return nil, err
	}
	var failed error
	s := state.New(state.Options{
		Keyspace: scratch, Level: formatLevel(), Now: g.cfg.Now, Changed: func() {}, Fenced: func() {},
		Fatal: func(err error) { failed = errors.Join(failed, err) },
	})
	g.freeze.Lock() // a snapshot would shorten the log
	err = applyWholeLog(s, g.cfg.Log, g.cfg.Snapshots)
	g.freeze.Unlock()
	if err := errors.Join(err, failed); err != nil {
		return nil, fmt.Errorf("read the state of this node: %w", err)
	}
	r, w := io.Pipe()
	written := make(chan struct{})
	go func() {
		defer close(written)
		_ = w.CloseWithError(s.WriteBackup(w)) // always nil
	}()
	return pipedBackup{r, written}, nil
}

// applyWholeLog fills an empty state with the newest snapshot and all entries after it, committed or not.
func applyWholeLog(s *state.State, log raft.LogStore, snapshots raft.SnapshotStore) error {
	from, err := loadSnapshot(s, snapshots)
	if err != nil {
		return err
	}
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	for index := from + 1; index <= last; index++ {
		var e raft.Log
		if err := log.GetLog(index, &e); err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		s.ApplyAhead(&e)
	}
	return nil
}

// pipedBackup ends its writer when it is closed.
type pipedBackup struct {
	*io.PipeReader
	written <-chan struct{}
}

func (b pipedBackup) Close() error {
	err := b.PipeReader.Close()
	<-b.written
	return err
}
