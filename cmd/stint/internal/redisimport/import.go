// Package redisimport implements stint import: it copies the keys of a live Redis or Valkey into stint.
//
// A pass scans every master and database of the source, and hands batches of keys to a few writers. A writer copies
// the keys that stint lacks. It also refreshes keys that stint has not changed since an earlier import, which it
// recognizes by stored fingerprints. They also tell it which missing keys stint has deleted, and those stay deleted.
// Every step is idempotent, so failures are handled by retrying: a writer repeats its batch, and a pass is repeated
// if the source's topology changed during it. After the last pass, the counters of envoyproxy/ratelimit are also
// converted into counters of stint's Envoy rules.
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
	MoreHosts  bool                                // the URL names further hosts, which is valid only for a Redis Cluster
	DialSource func(addr string) (net.Conn, error) // connects to a node and logs in
	DialTarget func() (net.Conn, error)
	Timeout    time.Duration // max wait for data from the source or the target

	DB     int
	Match  []string // a key must match one of these glob patterns; empty selects all keys
	DryRun bool

	EnvoyKeyPrefix string // CACHE_KEY_PREFIX of envoyproxy/ratelimit

	List     io.Writer // if set, receives a line for each key that is counted in a Reason
	Progress Progress
}

// Progress receives progress reports from an import. Only one goroutine calls its methods.
type Progress interface {
	Exported(keys, percent int64)
	Say(format string, args ...any)
}

const (
	writers       = 4                // enough concurrent writers to hide a cluster's commit latency
	retryTimeout  = 30 * time.Second // twice Redis Cluster's default timeout for detecting a dead master
	retryInterval = 500 * time.Millisecond
)

// transientError marks an error that a retry may resolve, for example during a failover.
type transientError struct{ error }

func (t transientError) Unwrap() error { return t.error }

// retryTransient calls try until it succeeds or returns an error that is not a transientError. It gives up
// retryTimeout after the first failure.
func retryTransient(ctx context.Context, try func() error) error {
	var since time.Time
	for {
		err := try()
		if !errors.As(err, new(transientError)) {
			return err
		}
		if since.IsZero() {
			since = time.Now()
		} else if time.Since(since) >= retryTimeout {
			return fmt.Errorf("gave up after %v: %s", retryTimeout, err.Error())
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(retryInterval):
		}
	}
}

// importer holds the state of one import.
type importer struct {
	Options
	source  *source
	target  *target
	results *reportBuilder
	envoy   envoyKeys // possible Envoy counters found in the current pass

	// inPlace is set if the source and the target are the same stint server. This is useful when
	// envoyproxy/ratelimit stores its counters in stint. The import then converts the counters and copies nothing.
	inPlace bool
}

var errSameServer = errors.New("the source and the target are the same server: give stint's address with --addr")

// Run performs an import. The report is nil if the import did not start, or if an import of a server into itself
// found no Envoy counters. After an error, keys may be missing from the target.
func Run(ctx context.Context, o Options) (*Report, error) {
	im := &importer{Options: o}
	var err error
	im.target, err = probeTarget(&o)
	if err != nil {
		return nil, err
	}
	im.source, err = probeSource(&o)
	if err != nil {
		return nil, err
	}
	im.inPlace = im.source.runID != "" && im.source.runID == im.target.runID
	if im.inPlace {
		if err := im.checkInPlaceImport(ctx); err != nil {
			return nil, err
		}
	}
	im.results = newReportBuilder(o, im.target.policies)
	said := ""
	err = retryTransient(ctx, func() error {
		err := im.runPass(ctx)
		if errors.As(err, new(transientError)) && err.Error() != said {
			said = err.Error()
			o.Progress.Say("%s; starting again", said)
		}
		return err
	})
	if err == nil {
		err = im.convertEnvoyKeys(ctx)
	}
	if err == nil && im.inPlace && !im.results.hasRuleCounters() {
		return nil, errSameServer
	}
	return im.results.finish(im.target.free, im.source.warnings, err)
}

// runPass reads the whole source once.
func (im *importer) runPass(ctx context.Context) error {
	before, err := im.source.fetchTopology()
	if err != nil {
		return err
	}
	all := make([]*targetWriter, writers)
	for i := range all {
		all[i] = &targetWriter{importer: im}
		defer all[i].disconnect()
	}
	imported := new(fingerprintSet)
	if err := all[0].withReconnect(ctx, imported.load); err != nil {
		return err
	}
	im.results.beginPass()
	im.envoy = envoyKeys{}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	batches := make(chan *batch)
	var running sync.WaitGroup
	for _, w := range all {
		running.Go(func() {
			for b := range batches {
				if err := w.writeBatch(ctx, b, imported); err != nil {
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
	return im.source.checkTopologyUnchanged(before)
}
