// Package redisimport implements stint import: it copies the keys of a live Redis or Valkey into stint.
//
// A pass scans every master and database of the source, and hands batches of keys to a few writers. A writer copies
// the keys that stint lacks, and refreshes those that are still as an earlier import left them, which the ledger
// tells. Every step can be repeated, so each disturbance has the same remedy: a writer repeats its batch, and a pass
// during which the source changed its topology is run again. After the last pass, the counters of envoyproxy/ratelimit
// are also converted into those of stint's rules.
package redisimport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"
)

// AllDatabases is the Options.DB that selects every database.
const AllDatabases = -1

// Options describe an import.
type Options struct {
	Source     string                              // address of a node of the source
	MoreHosts  bool                                // the user has named further nodes, which only a cluster leads to
	DialSource func(addr string) (net.Conn, error) // connects to a node and logs in
	DialTarget func() (net.Conn, error)
	Timeout    time.Duration // of silence, on either side

	DB     int
	Match  []string // glob patterns, of which a key must match one; none: all keys
	DryRun bool

	EnvoyKeyPrefix string // CACHE_KEY_PREFIX of envoyproxy/ratelimit

	List     io.Writer // gets a line for each key that is kept, skipped, ambiguous or not converted
	Progress Progress
}

// Progress is told what an import is doing, by one goroutine.
type Progress interface {
	Exported(keys, percent int64)
	Say(format string, args ...any)
}

const (
	writers  = 4                // enough to fill the time that a cluster needs for a commit
	patience = 30 * time.Second // twice the time in which Redis Cluster notices a dead master by default
	pause    = 500 * time.Millisecond
)

// transient marks an error that may end by itself, such as that of a failover.
type transient struct{ error }

func (t transient) Unwrap() error { return t.error }

// persevere calls try until its error is not transient, or has been for as long as the patience lasts.
func persevere(ctx context.Context, try func() error) error {
	var since time.Time
	for {
		err := try()
		if !errors.As(err, new(transient)) {
			return err
		}
		if since.IsZero() {
			since = time.Now()
		} else if time.Since(since) >= patience {
			return fmt.Errorf("gave up after %v: %s", patience, err.Error())
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pause):
		}
	}
}

// importer is one run.
type importer struct {
	Options
	source *source
	target *target
	tally  *tally
	envoy  envoyKeys // of this pass

	inPlace bool // the source is the target, as the Redis of envoyproxy/ratelimit: its counters are only converted
}

var errSameServer = errors.New("the source and the target are the same server: give stint's address with --addr")

// Run imports. The report is nil if nothing was begun. With an error, keys may be missing.
func Run(ctx context.Context, o Options) (*Report, error) {
	im := &importer{Options: o}
	var err error
	im.target, err = describeTarget(&o)
	if err != nil {
		return nil, err
	}
	im.source, err = describeSource(&o)
	if err != nil {
		return nil, err
	}
	im.inPlace = im.source.runID != "" && im.source.runID == im.target.runID
	if im.inPlace {
		if err := im.checkInPlace(ctx); err != nil {
			return nil, err
		}
	}
	im.tally = newTally(o, im.target.policies)
	said := ""
	err = persevere(ctx, func() error {
		err := im.pass(ctx)
		if errors.As(err, new(transient)) && err.Error() != said {
			said = err.Error()
			o.Progress.Say("%s; starting again", said)
		}
		return err
	})
	if err == nil {
		err = im.convertEnvoyKeys(ctx)
	}
	if err == nil && im.inPlace && !im.tally.hasRuleCounters() {
		return nil, errSameServer
	}
	return im.tally.finish(im.target.free, im.source.warnings, err)
}

// pass reads the whole source once.
func (im *importer) pass(ctx context.Context) error {
	before, err := im.source.topology()
	if err != nil {
		return err
	}
	all := make([]*writer, writers)
	for i := range all {
		all[i] = &writer{importer: im}
		defer all[i].disconnect()
	}
	ledger := new(ledger)
	if err := all[0].connected(ctx, ledger.load); err != nil {
		return err
	}
	im.tally.beginPass()
	im.envoy = envoyKeys{}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	batches := make(chan *batch)
	var running sync.WaitGroup
	for _, w := range all {
		running.Go(func() {
			for b := range batches {
				if err := w.write(ctx, b, ledger); err != nil {
					cancel(err)
					return
				}
			}
		})
	}
	err = im.scan(ctx, before, batches)
	close(batches)
	running.Wait()
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return err
	}
	return im.source.unchangedSince(before)
}
