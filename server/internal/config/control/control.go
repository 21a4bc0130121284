// Package control changes the revisions of the configuration. Every node reports its files to the leader of the
// first shard, which adopts the files that a majority supports and runs the operator's commands.
//
// A revision takes effect without a separate step: the transaction that stores the revision also replaces the
// policies, and rules.Live reads the rules from the same state.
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

// File is a local configuration file, given by one of this node's options.
type File struct {
	Kind revision.Kind
	Path string
	// Loaded returns the file's last valid content, or nil. The error is non-nil if the current content is invalid.
	Loaded func() (*rules.Parsed, error)
	// Changing reports whether the file has changed on disk and is about to be reloaded.
	Changing func(context.Context) bool
}

// Options configures a Controller. All fields except Cluster, Files, Excluded, Volatile, Clock and AwaitSync are required.
type Options struct {
	Keyspace *engine.Keyspace
	View     *revision.View
	Cluster  Cluster // nil: there is no Raft log
	Files    []File
	Rules    *rules.Catalog // serves the rules of the revision in View
	Users    func() string  // returns the digest of the ACL file, or ""
	Excluded func() string  // says why this node serves no clients, or ""
	Volatile bool           // nothing is stored on disk
	Now      func() time.Time
	Clock    func() int64 // decision time in Unix ns, for usage histories; defaults to the last decision's time; unused with a Cluster
	Log      *slog.Logger

	// AwaitSync blocks until the keyspace's changes are on disk. Its error ends a sentence about a change that is in
	// force but unsaved. It is not needed with a Cluster, whose commits are synced.
	AwaitSync func(context.Context) error

	// CountGrants returns the number of grants that a policy has across all shards. The policy may be retired.
	CountGrants func(ctx context.Context, policy string) (int64, error)
}

// Controller runs one node's part in reporting files and changing revisions. It is safe for concurrent use.
type Controller struct {
	o    Options
	wake chan struct{}

	reporting          chan struct{} // a lock, held while this node reloads or reports its files
	reportedSeq        uint64        // Seq of this node's last report, even if the leader has not confirmed storing it; guarded by c.reporting
	adopting           chan struct{} // a lock, held while the leader fetches and adopts files
	planning           chan struct{} // a lock, held while a change or a comparison has its documents in memory
	uploadBytes        atomic.Int64  // total file size of the changes in progress on this node
	catalogUndelivered atomic.Bool   // this node has changed the catalog, and not told the other shards yet
	fetchFailed        atomic.Bool   // a pending file could not be fetched from any node that reported it

	reviews ruleReviews

	awaitedLevel atomic.Int32 // the format level that the last rejected adoption is waiting for, or 0

	// The policy set and voters at Run's last adoption attempt. Files that are still pending are retried when
	// either changes.
	lastTriedSet    *policy.Set
	lastTriedVoters []string

	statesForce string // digest of the last Envoy rules in which Run found no descriptor that omits "force"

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

// State returns this node's copy of the configuration state. It takes no lock, and contacts no other node.
func (c *Controller) State() *revision.State { return c.o.View.State() }

// Wake tells Run that a file reload has succeeded or failed.
func (c *Controller) Wake() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

const (
	// retryEvery is the pause after a failure. It is also the interval at which the leader polls for new voters,
	// for which there is no notification.
	retryEvery = 250 * time.Millisecond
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
		if c.catalogUndelivered.Swap(false) { // deliver in the background, so that a shard that is down cannot delay the next report
			delivering.Go(func() { _ = c.o.Cluster.DeliverCatalog(ctx) })
		}
		var retry <-chan time.Time
		if err != nil || (!single && !c.State().Empty()) {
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
	if err := c.upgradeForce(ctx); err != nil {
		return err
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

// commitEdit runs change in a transaction and commits it. This node must be the leader of the first shard. Errors
// from change are returned unwrapped.
func (c *Controller) commitEdit(ctx context.Context, change func(*edit) error) error {
	var failure error
	var edited bool
	err := c.o.Cluster.Update(ctx, func(tx *engine.Tx) { edited, failure = runEdit(tx, change) })
	switch {
	case err == store.ErrNotLeader:
		return errNoLeader
	case err != nil:
		return &Error{Unclear, "the change may or may not have been made (check stint config history): " + err.Error()}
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
