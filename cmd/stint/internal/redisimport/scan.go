package redisimport

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/resp"
)

const (
	pageKeys         = 1000                   // SCAN's COUNT argument; one such page blocks Redis for about a millisecond
	progressInterval = 500 * time.Millisecond // delay before the first progress report, and between reports
)

// scanner walks over all keys of the source.
type scanner struct {
	*importer
	batches        chan<- *batch
	visited, total int64 // estimated key counts, including keys that do not match
	shown          time.Time
}

func (im *importer) scan(ctx context.Context, nodes []node, batches chan<- *batch) error {
	s := &scanner{importer: im, batches: batches, shown: time.Now()}
	for _, n := range nodes {
		for _, keys := range n.keys {
			s.total += keys
		}
	}
	for _, n := range nodes {
		for _, db := range slices.Sorted(maps.Keys(n.keys)) {
			if err := s.scanDatabase(ctx, n, db); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *scanner) scanDatabase(ctx context.Context, n node, db int) error {
	c, err := s.source.connectDatabase(n.addr, db)
	if err != nil {
		return err
	}
	defer c.close()
	r := &sourceReader{importer: s.importer, addr: n.addr, db: db, emit: func(b *batch) error {
		s.envoy.addFromBatch(b)
		select {
		case s.batches <- b:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}}
	if err := r.reconnect(); err != nil {
		return err
	}
	defer r.disconnect()
	scan := []string{"SCAN", "0", "COUNT", formatInt(pageKeys)}
	if len(s.Match) == 1 { // several patterns are matched locally, because one scan per pattern could return a key twice
		scan = append(scan, "MATCH", s.Match[0])
	}
	for ctx.Err() == nil {
		page, err := c.do(scan...)
		if err != nil {
			return err
		}
		if len(page.Items) != 2 {
			return fmt.Errorf("%s: %w", c.name, resp.ErrNoRedis)
		}
		if n.claimsEmpty && len(page.Items[1].Items) > 0 {
			s.source.addWarning(unlistedDatabases)
		}
		if err := r.readKeys(s.selectImportableKeys(db, page.Items[1].Items)); err != nil {
			return err
		}
		s.visited += pageKeys
		if time.Since(s.shown) >= progressInterval {
			s.shown = time.Now()
			s.Progress.Exported(s.results.matchedCount(), s.estimatePercent())
		}
		scan[1] = page.Items[0].Text
		if scan[1] == "0" {
			break
		}
	}
	return ctx.Err()
}

// estimatePercent returns the scan's estimated progress, or 0 if the source does not report its number of keys.
func (s *scanner) estimatePercent() int64 {
	if s.total == 0 {
		return 0
	}
	return min(99, 100*s.visited/s.total)
}

// selectImportableKeys returns entries for the keys of a SCAN page that match the patterns and that stint can
// store.
func (s *scanner) selectImportableKeys(db int, keys []resp.Reply) []*entry {
	entries := make([]entry, len(keys))
	wanted := make([]*entry, 0, len(keys))
	for i, key := range keys {
		e := &entries[i]
		e.key = key.Text
		_, likeEnvoy := parseWindowStart(e.key)
		switch {
		case s.inPlace && !likeEnvoy, !s.matchesPatterns(e.key), db == 0 && strings.HasPrefix(e.key, importKeyPrefix):
		case db >= s.target.databases:
			s.results.recordSkipped(db, e.key, noDatabase, "")
		case e.key == "" || len(e.key) > engine.MaxKey:
			s.results.recordSkipped(db, e.key, keyLength, "")
		default:
			wanted = append(wanted, e)
		}
	}
	return wanted
}

func (s *scanner) matchesPatterns(key string) bool {
	found := len(s.Match) == 0
	for i, pattern := range s.Match {
		if len(s.Match) == 1 || input.MatchGlob([]byte(pattern), []byte(key)) {
			s.results.patternUsed[i], found = true, true
		}
	}
	return found
}
