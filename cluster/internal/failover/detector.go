package failover

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
)

// Detector watches the leader from one node. Its methods are safe for concurrent use.
type Detector struct {
	host Host
	cfg  Config

	suspected chan struct{} // the leader should be probed
	changed   chan struct{} // Raft's state has changed, or another voter misses the leader
	stalled   atomic.Uint64 // the term whose leader has stopped responding

	mu             sync.Mutex
	lastLeaderTerm uint64    // the last term with a known leader
	leaderDownAt   time.Time // when the last probe began that found the leader down
	campaignTerm   uint64    // the last term for which a poll made this node a candidate
	yielded        bool      // a better candidate has polled this node during its own poll
}

// New returns a Detector, which abstains from polls until the host can vote.
func New(host Host, cfg Config) *Detector {
	return &Detector{host: host, cfg: cfg, suspected: make(chan struct{}, 1), changed: make(chan struct{}, 1)}
}

// Suspect has a node probed, if that node is the leader. Call it when a connection or a call to the node has failed.
func (d *Detector) Suspect(id string) {
	if id == "" {
		return
	}
	if leader, _ := d.host.Leader(); leader == id {
		signal(d.suspected)
	}
}

// NoteChange wakes the detector after a change of Raft's leader or of this node's role.
func (d *Detector) NoteChange() { signal(d.changed) }

// firstProbePause is the pause after the first probe, and doubles. A dying process may close its listener last.
const firstProbePause = 2 * time.Millisecond

// Run watches the leader until ctx ends. Raft must have started.
func (d *Detector) Run(ctx context.Context) {
	idle := d.cfg.ElectionTimeout / 20
	pause := idle
	for {
		suspected := d.suspected
		if pause < idle {
			suspected = nil // a flood of failing calls must not become a flood of probes
		}
		select {
		case <-ctx.Done():
			return
		case <-suspected:
			pause = firstProbePause / 2
		case <-d.changed:
		case <-time.After(pause):
		}
		if pause < idle {
			d.probeLeader(ctx)
		}
		pause = min(2*pause, idle)
		d.updateLeaderStalled()
		d.maybeStartElection(ctx)
	}
}

// probeLeader notes a leader that is not running, or has restarted or stepped down.
func (d *Detector) probeLeader(ctx context.Context) {
	leader, addr := d.host.Leader()
	if leader == "" {
		return
	}
	begun := time.Now()
	ctx, cancel := context.WithTimeout(ctx, d.cfg.ElectionTimeout/4)
	defer cancel()
	reply, err := d.host.Probe(ctx, addr, leader)
	var info peer.Info
	steppedDown := err == nil && json.Unmarshal(reply, &info) == nil && info.Leader == ""
	if steppedDown || errors.Is(err, port.ErrDown) {
		d.mu.Lock()
		d.leaderDownAt = begun
		d.mu.Unlock()
	}
}

// updateLeaderStalled records whether the leader sends neither heartbeats nor replies to reports. Heartbeats alone would not
// do: they also pause while this node waits for its own disk.
func (d *Detector) updateLeaderStalled() {
	r := d.host.Raft()
	term := r.CurrentTerm()
	limit := max(d.cfg.ElectionTimeout*2/5, d.cfg.ReportInterval*3/2)
	replied, ok := d.host.LastReportReply()
	stalled := ok && time.Since(replied) >= limit && time.Since(r.LastContact()) >= limit
	if !stalled {
		term = 0
	}
	d.stalled.Store(term)
}

// LeaderStalled reports whether the leader of the current term has stopped responding. Forwarding should then pause:
// a batch that waits can still go to the next leader, but a batch that was sent has an unknown outcome.
func (d *Detector) LeaderStalled() bool {
	term := d.stalled.Load()
	return term != 0 && term == d.host.Raft().CurrentTerm()
}

// signal wakes the reader of a channel with capacity 1.
func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
