package pacing

import "time"

// minHedgeDelay keeps the jitter of the scheduler from making commits late.
const minHedgeDelay = time.Millisecond

// commitWatch follows the one commit that a leader has in flight. A commit that takes twice the usual time is late,
// perhaps because an eager follower has failed. The spares then get its entry too, as in a hedged request.
type commitWatch struct {
	begun   time.Time     // zero between two commits
	hurried bool          // the commit is urgent or late
	usual   time.Duration // a moving average of the time of a commit
	hedge   *time.Timer   // nil before the first commit
}

// BeginCommit must be called before an entry is proposed, and EndCommit when its outcome is known. An urgent entry goes
// to all followers at once.
func (p *Pacer) BeginCommit(urgent bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := &p.commit
	c.begun = time.Now()
	switch {
	case urgent:
		c.hurried = true
		p.releaseHolds()
	case len(p.followers) == 0:
	case c.hedge == nil:
		c.hedge = time.AfterFunc(p.hedgeDelay(), p.hedgeCommit)
	default:
		c.hedge.Reset(p.hedgeDelay())
	}
}

// EndCommit ends what BeginCommit began.
func (p *Pacer) EndCommit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	c := &p.commit
	if c.hedge != nil {
		c.hedge.Stop()
	}
	if c.hurried {
		p.urgent = p.last
	}
	took := min(time.Since(c.begun), p.hedgeDelay()) // one stall must not delay the next hedges
	*c = commitWatch{usual: movingAverage(c.usual, took), hedge: c.hedge}
}

// hedgeDelay returns the time after which a commit is late. Commits that usually exceed the maximum are all late, so a
// cluster with slow disks or links has no spares.
func (p *Pacer) hedgeDelay() time.Duration {
	return min(minHedgeDelay+2*p.commit.usual, p.cfg.MaxHedgeDelay)
}

func (p *Pacer) hedgeCommit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.commit.hurried = !p.commit.begun.IsZero()
	p.releaseHolds()
}

func movingAverage(average, sample time.Duration) time.Duration {
	return average + (sample-average)/8
}
