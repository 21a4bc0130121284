// Package control changes the revisions of the configuration. Every node reports its files to the leader of the first
// shard, which adopts those that a majority supports and runs the operator's commands.
//
// Nothing here puts a revision in force: its policies are replaced in the step that stores it, and rules.Live reads the
// rules from the same state.
package control

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

// File is a file that an option of this node names.
type File struct {
	Kind revision.Kind
	Path string
	// Loaded returns its last valid content, or nil, and why the present content is not valid.
	Loaded func() (*rules.Parsed, error)
	// Changing reports whether it has changed on disk and is about to be reloaded.
	Changing func(context.Context) bool
}

// Options are those of a Controller. All but Cluster, Files, Excluded and Volatile are required.
type Options struct {
	Keyspace *engine.Keyspace
	View     *revision.View
	Cluster  Cluster // nil: there is no Raft log
	Files    []File
	Rules    *rules.Catalog // follows View
	Users    func() string  // returns the digest of the ACL file, or ""
	Excluded func() string  // says why this node serves no clients, or ""
	Volatile bool           // nothing is stored on disk
	Now      func() time.Time
	Clock    func() int64 // of decisions without a Cluster, unix ns, which dates a policy's history; nil: the last decision
	Log      *slog.Logger

	// CountGrants returns how many grants a policy has on all shards, also a retired one.
	CountGrants func(ctx context.Context, policy string) (int64, error)
}

// Controller is one node's part. It is safe for concurrent use.
type Controller struct {
	o    Options
	wake chan struct{}

	reporting          chan struct{} // a lock, held while this node reloads or reports its files
	reportedSeq        uint64        // guarded by reporting: the Seq that this node's last report has in the leader's state, or may have
	adopting           chan struct{} // a lock, held while the leader fetches and adopts files
	planning           chan struct{} // a lock, held while a change or a comparison has its documents in memory
	uploadBytes        atomic.Int64  // bytes of the files of this node's changes that are under way
	catalogUndelivered atomic.Bool   // this node has changed the catalog, and not told the other shards yet
	fetchFailed        atomic.Bool   // no supporter has sent a file that is pending

	reviews ruleReviews

	awaitedLevel atomic.Int32 // the format level for want of which the last adoption was refused, or 0

	// What Run has last settled. Files that are pending all the same wait for a change of these.
	lastTriedSet    *policy.Set
	lastTriedVoters []string

	logging     sync.Mutex
	logged      loggedState
	logBaseline atomic.Pointer[policy.Set] // see setLogBaseline
}

// New returns a Controller. Call Run once the cluster is open.
func New(o Options) *Controller {
	if o.Cluster == nil {
		o.Cluster = standalone{o.Keyspace, o.Clock}
	}
	return &Controller{o: o, wake: make(chan struct{}, 1), reporting: make(chan struct{}, 1), adopting: make(chan struct{}, 1), planning: make(chan struct{}, 1)}
}

// State returns the configuration as this node has it. It takes no lock, and asks no other node.
func (c *Controller) State() *revision.State { return c.o.View.State() }

// Wake tells Run that a file has been reloaded, or has failed to.
func (c *Controller) Wake() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

const (
	// retryEvery is the pause after a failure. Nothing announces a new voter, so it is also how often a leader looks.
	retryEvery = 250 * time.Millisecond
	// upgradeEvery is the pause while some node has no revisions, which may last for days.
	upgradeEvery = time.Second
	// stepTimeout bounds a report or an adoption.
	stepTimeout = 10 * time.Second
)

// Run is the goroutine that reports this node's files and, on the leader, adopts files, until ctx ends.
func (c *Controller) Run(ctx context.Context) {
	var delivering sync.WaitGroup
	defer delivering.Wait()
	c.injectRestartBug(ctx)
	_, single := c.o.Cluster.(standalone)
	for {
		changed := c.o.Keyspace.PoliciesChanged()
		c.activateRevision()
		step, cancel := context.WithTimeout(ctx, stepTimeout)
		err := c.reportAndAdopt(step)
		cancel()
		if c.catalogUndelivered.Swap(false) { // a shard that is down must not hold up the next report
			delivering.Go(func() { _ = c.o.Cluster.DeliverCatalog(ctx) })
		}
		var retry <-chan time.Time
		if hasCode(err, Upgrading) {
			retry = time.After(upgradeEvery)
		} else if err != nil || (!single && !c.State().Empty()) {
			retry = time.After(retryEvery)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-c.wake:
		case <-retry:
		}
	}
}

func (c *Controller) reportAndAdopt(ctx context.Context) error {
	if err := c.reportIfChanged(ctx); err != nil {
		return err
	}
	m, set := c.members(), c.o.Keyspace.Begin(0).PolicySet()
	if !m.selfIsLeader() {
		c.lastTriedSet = nil
		return nil
	}
	changed := c.fetchFailed.Swap(false) || set != c.lastTriedSet || !slices.Equal(m.voters, c.lastTriedVoters)
	changed = changed || c.upgradeHasEnded(ctx)
	if s := c.State(); !m.anyReporterHasLeft(s) && (!changed || (len(s.Pending(m.voters)) == 0 && s.Refused == "")) {
		return nil
	}
	_, err := c.adoptReportedFiles(ctx, nil)
	c.lastTriedSet, c.lastTriedVoters = set, m.voters
	if err != nil {
		c.lastTriedSet = nil
	}
	return err
}

// commitEdit runs change on the leader of the first shard. The errors of change are returned as they are.
func (c *Controller) commitEdit(ctx context.Context, change func(*edit) error) error {
	var failure error
	var edited bool
	err := c.o.Cluster.Update(ctx, func(tx *engine.Tx) { edited, failure = runEdit(tx, change) })
	switch {
	case err == store.ErrNotLeader:
		return errNoLeader
	case err != nil:
		return &Error{Unclear, "the change may or may not be made, which stint config history shows: " + err.Error()}
	case edited:
		c.catalogUndelivered.Store(true)
		c.Wake()
	}
	return failure
}

// lock takes one of the Controller's locks, unless ctx ends first.
func lock(ctx context.Context, l chan struct{}) (unlock func(), err error) {
	select {
	case l <- struct{}{}:
	default:
		select {
		case l <- struct{}{}:
		case <-ctx.Done():
			return nil, &Error{Unavailable, "another change of the configuration is still under way"}
		}
	}
	return func() { <-l }, nil
}
