package limit

import (
	"bytes"
	"slices"
)

// leasesView holds the differences between a copy-on-write view and the parent Leases whose block it shares.
type leasesView struct {
	parent  *Leases
	runs    []leaseRun    // all leases, in canonical order
	cells   []leaseCell   // leases added to the view; immutable, with slots numbered from MaxLeases
	changes []LeaseChange // changes applied to the view so far
}

// leaseRun is a range of n consecutive leases in the parent. The field from is the position of the first. As a
// special case, from ≥ MaxLeases is the slot of a single lease that was added to the view.
type leaseRun struct{ from, n int }

// A view searches its runs linearly, so it is turned into a full copy once it has more than one change per
// leasesPerChange leases. The cost of the copy is amortized over those changes.
const leasesPerChange = 256

// View makes v a copy-on-write view of g. Unlike with CopyTo, the cost depends on the changes made to v, not on the
// number of leases. A small set of leases is simply copied. g must not change while v is in use.
func (g *Leases) View(v *Leases) {
	if g.Len() < leasesPerChange || g.view != nil {
		g.CopyTo(v)
		return
	}
	*v = *g
	v.view = &leasesView{parent: g, runs: []leaseRun{{0, g.Len()}}}
}

func (w *leasesView) clone() *leasesView {
	return &leasesView{w.parent, slices.Clone(w.runs), slices.Clip(w.cells), slices.Clip(w.changes)}
}

// findRun returns the index of the run that contains lease i, and the lease's offset in that run.
func (w *leasesView) findRun(i int) (r, within int) {
	for ; r < len(w.runs) && i >= w.runs[r].n; r++ {
		i -= w.runs[r].n
	}
	return r, i
}

func (w *leasesView) slotAt(i int) int {
	r, within := w.findRun(i)
	from := w.runs[r].from
	if from >= MaxLeases {
		return from
	}
	return w.parent.slotAt(from + within)
}

func (w *leasesView) findSlot(id []byte) int {
	s, place := w.parent.findSlot(id), -1
	if s >= 0 {
		place = w.parent.searchOrder(w.parent.cellInSlot(s).expiry(), id)
	}
	for _, r := range w.runs {
		switch {
		case r.from <= place && place < r.from+r.n:
			return s
		case r.from >= MaxLeases && bytes.Equal(w.cells[r.from-MaxLeases].id(), id):
			return r.from
		}
	}
	return -1
}

// splitRunAt ensures that a run begins at lease i, and returns the index of that run.
func (w *leasesView) splitRunAt(i int) int {
	r, within := w.findRun(i)
	if within == 0 {
		return r
	}
	was := w.runs[r]
	w.runs = slices.Replace(w.runs, r, r+1, leaseRun{was.from, within}, leaseRun{was.from + within, was.n - within})
	return r + 1
}

// applyToView is Apply for a view.
func (g *Leases) applyToView(c LeaseChange) (expired int) {
	w := g.view
	if len(w.changes) > w.parent.Len()/leasesPerChange || g.GrowBytes(c) > 0 {
		w.parent.CopyTo(g)
		for _, earlier := range w.changes {
			g.Apply(earlier)
		}
		return g.Apply(c)
	}
	cell := make(leaseCell, leaseHeaderSize+len(c.ID))
	cell.set(c.Cost, c.Expiry)
	cell.setID(c.ID)
	w.changes = append(w.changes, LeaseChange{c.Now, cell.id(), c.Cost, c.Expiry})
	expired, _ = g.findUnexpired(c.Now)
	g.removeFromView(0, expired)
	if len(c.ID) == 0 {
		return expired
	}
	if s := g.findSlot(c.ID); s >= 0 {
		g.removeFromView(g.searchOrder(g.cellInSlot(s).expiry(), c.ID), 1)
	}
	if c.Cost > 0 {
		r := w.splitRunAt(g.searchOrder(c.Expiry, c.ID))
		w.runs = slices.Insert(w.runs, r, leaseRun{MaxLeases + len(w.cells), 1})
		w.cells = append(w.cells, cell)
		g.n, g.total, g.digest = g.n+1, g.total+c.Cost, g.digest+cell.digest()
	}
	return expired
}

// removeFromView removes n leases from a view, starting at position first.
func (g *Leases) removeFromView(first, n int) {
	for i := range n {
		c := g.cellAt(first + i)
		g.n, g.total, g.digest = g.n-1, g.total-c.cost(), g.digest-c.digest()
	}
	w := g.view
	from, to := w.splitRunAt(first), w.splitRunAt(first+n)
	w.runs = slices.Delete(w.runs, from, to)
}
