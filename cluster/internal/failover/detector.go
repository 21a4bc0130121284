package failover

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/stint-dev/stint/cluster/internal/peer"
	"github.com/stint-dev/stint/cluster/internal/port"
	"github.com/stint-dev/stint/engine/grid"
)

// Detector watches the leader from one node. Its methods are safe for concurrent use.
type Detector struct {
	host Host
	cfg  Config

	suspected chan struct{} // signaled when the leader should be probed
	changed   chan struct{} // signaled when Raft's state changes, or another voter has lost the leader
	stalled   atomic.Uint64 // the term whose leader has stopped responding, or 0

	mu             sync.Mutex
	lastLeaderTerm uint64    // the last term with a known leader
	leaderDownAt   time.Time // start time of the last probe that found the leader down
	campaignTerm   uint64    // the last term for which a poll made this node a candidate
	yielded        bool      // a better candidate's poll arrived while this node was polling
}

// New returns a Detector, which abstains from polls until the host can vote.
func New(host Host, cfg Config) *Detector {
	return &Detector{host: host, cfg: cfg, suspected: make(chan struct{}, 1), changed: make(chan struct{}, 1)}
}

// Suspect triggers a probe if id is the current leader. Call it when a connection or an RPC to that node has
// failed.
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

// firstProbePause is the initial backoff between probes of a suspected leader. One probe is not enough, because a
// dying process may close its listener after its connections.
const firstProbePause = 2 * time.Millisecond

// Run watches the leader until ctx ends. Raft must have started.
func (d *Detector) Run(ctx context.Context) {
	idle := d.checkInterval()
	pause := idle
	for {
		var due <-chan time.Time
		suspected := d.suspected
		if pause < idle {
			suspected = nil // ignore new suspicions during the backoff, so that a flood of failing calls does not become a flood of probes
			due = time.After(pause)
		} else {
			due = d.nextCheck()
		}
		select {
		case <-ctx.Done():
			return
		case <-suspected:
			pause = firstProbePause / 2
		case <-d.changed:
		case <-due:
		}
		if pause < idle {
			d.probeLeader(ctx)
		}
		pause = min(2*pause, idle)
		d.updateLeaderStalled()
		d.maybeStartElection(ctx)
	}
}

// checkInterval is the time between checks while the leader is unknown, down, silent or stalled.
func (d *Detector) checkInterval() time.Duration { return d.cfg.ElectionTimeout / 20 }

// nextCheck returns a channel that fires when Run must check the leader again. It returns nil on the leader, whose
// role cannot end without a call of NoteChange.
//
// A follower that hears its leader sleeps at most until that leader could count as stalled or silent. Further
// messages can only postpone that moment. The follower checks earlier if it wakes for a report anyway, which usually
// saves a wake-up of its own.
func (d *Detector) nextCheck() <-chan time.Time {
	r := d.host.Raft()
	_, leader := r.LeaderWithID()
	term, heard := r.CurrentTerm(), r.LastContact()
	d.mu.Lock()
	recorded := leader != "" && d.lastLeaderTerm == term // ownBallot records no term while the node cannot vote
	down := d.leaderDownAt.After(heard)
	d.mu.Unlock()
	if recorded && r.State() == raft.Leader {
		return nil
	}
	stallStart := heard
	if replied, ok := d.host.LastReportReply(); ok && replied.After(heard) {
		stallStart = replied
	}
	left := min(d.stallTimeout()-time.Since(stallStart), d.leaderSilenceTimeout()-time.Since(heard))
	if !recorded || down || left <= 0 || d.LeaderStalled() {
		return time.After(d.checkInterval())
	}
	return time.After(min(left, grid.Until(time.Now(), d.cfg.ReportInterval)))
}

// probeLeader probes the leader, and records it as down if it is not running, has restarted or has stepped down.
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

// stallTimeout returns how long the leader may send neither heartbeats nor replies before it counts as stalled.
func (d *Detector) stallTimeout() time.Duration {
	return max(d.cfg.ElectionTimeout*2/5, d.cfg.ReportInterval*3/2)
}

// updateLeaderStalled marks the leader as stalled if both its heartbeats and its replies to reports have stopped.
// Missing heartbeats alone prove nothing, because this node does not process them while it waits for its own disk.
func (d *Detector) updateLeaderStalled() {
	r := d.host.Raft()
	term := r.CurrentTerm()
	limit := d.stallTimeout()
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
