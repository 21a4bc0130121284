//go:build (integration || packages) && unix && !race

package conformance

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"testing"
)

// section is the rows that share a deployment.
type section struct {
	name string
	fail string // --fail
	rows []row
}

type row struct {
	name  string
	limit limit
	steps steps
	stats *stats // at the end; nil in all rows of a section, or in none
}

type steps []*step

// workers is how many cells run at once, so that they share the entries of a cluster's log.
const workers = 64

func onTopologies(t *testing.T, test func(t *testing.T, on topology)) {
	for name, on := range topologies {
		t.Run(name, func(t *testing.T) { test(t, on) })
	}
}

func TestConformance(t *testing.T) { onTopologies(t, runTable) }

func runTable(t *testing.T, on topology) {
	for _, s := range table {
		if on.replicated() || !s.has(loseQuorum) {
			t.Run(s.name, func(t *testing.T) { s.run(t, on) })
		}
	}
}

func (s section) has(event *step) bool {
	return slices.ContainsFunc(s.rows, func(r row) bool { return slices.Contains(r.steps, event) })
}

func (s section) cells() (all []*cell) {
	for i, r := range s.rows {
		for _, algorithm := range algorithms {
			for _, f := range frontEnds {
				if f.source.hasSyntax(algorithm, r.limit) {
					all = append(all, &cell{frontEnd: f, id: fmt.Sprintf("c%04d", len(all)), algorithm: algorithm, limit: r.limit, serverFail: s.fail, row: &s.rows[i]})
				}
			}
		}
	}
	return all
}

func (s section) run(t *testing.T, on topology) {
	s.fail = cmp.Or(s.fail, "error")
	cells := s.cells()
	var counted map[string]stats
	on.deploy(t, filesOf(cells), s.fail, func(t *testing.T, d *deployment) {
		each(cells, func(c *cell) { c.d = d; c.err = edit(c.limit).action(c) })
		d.awaitReplication()
		each(cells, func(c *cell) { c.advance(nil) })
		for _, e := range timeline {
			if s.has(e) {
				e.event(d, filesOf(cells))
				each(cells, func(c *cell) { c.advance(e) })
			}
		}
		if s.rows[0].stats != nil {
			counted = d.stats(t)
		}
	})
	for i := range s.rows {
		t.Run(s.rows[i].name, func(t *testing.T) {
			for _, c := range cells {
				if c.row == &s.rows[i] && (c.err != nil || c.next < len(c.row.steps)) {
					t.Errorf("%s through %s (%s) ends at step %d: %v", c.algorithm, c.name, c.id, c.next, c.err)
				}
			}
		})
	}
	if on.size == 1 { // a follower takes some header values from its own state, so they depend on its lag
		t.Run("both HTTP paths", func(t *testing.T) { compareTwins(t, cells) })
	}
	if s.rows[0].stats != nil {
		t.Run("STATS", func(t *testing.T) { checkStats(t, cells, counted) })
	}
}

func filesOf(cells []*cell) files {
	f := files{domains: map[string]string{}}
	for _, c := range cells {
		c.configure(&f)
	}
	return f
}

func each[C any](cells []C, f func(C)) { eachBy(workers, cells, f) }

func eachBy[C any](workers int, cells []C, f func(C)) {
	var all sync.WaitGroup
	for w := range workers {
		all.Go(func() {
			for i := w; i < len(cells); i += workers {
				f(cells[i])
			}
		})
	}
	all.Wait()
}

// advance runs steps until one fails or waits for another event than the one that has just happened.
func (c *cell) advance(happened *step) {
	for ; c.err == nil && c.next < len(c.row.steps); c.next++ {
		if s := c.row.steps[c.next]; s.action != nil {
			c.err = s.action(c)
		} else if s != happened {
			return
		}
	}
}

func checkStats(t *testing.T, cells []*cell, got map[string]stats) {
	inline := map[string]stats{}
	for _, c := range cells {
		want := *c.row.stats
		if c.undecidable() {
			want = stats{}
		}
		if c.source != inPolicy {
			inline[c.algorithm] = inline[c.algorithm].plus(want)
		} else if got[c.id] != want {
			t.Errorf("%s through %s, %s: %+v, want %+v", c.algorithm, c.name, c.row.name, got[c.id], want)
		}
	}
	for algorithm, want := range inline {
		if got[algorithm] != want {
			t.Errorf("all inline limits of %s: %+v, want %+v", algorithm, got[algorithm], want)
		}
	}
}
