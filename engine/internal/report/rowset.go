package report

import (
	"bytes"
	"cmp"
	"slices"
	"sort"

	"github.com/stint-dev/stint/engine/internal/receipt"
)

// row is a report's name under a sort key, which is a due time or the hash of a key.
type row struct {
	sortKey uint64
	name    [receipt.KeyBytes]byte
}

func compareRows(a, b row) int {
	if a.sortKey != b.sortKey {
		return cmp.Compare(a.sortKey, b.sortKey)
	}
	return bytes.Compare(a.name[:], b.name[:])
}

// rowSet is a sorted set of rows: a B+ tree with two levels. A check that stores a report inserts into it. The tree of
// package data would cost that check several times the cache misses, and an allocation.
//
// The zero value is an empty set. Two adjacent pages together hold at least pageRows/2 rows, which bounds the memory.
type rowSet struct{ pages []page }

type page struct {
	floor row // no row of this page is lower, and all rows of earlier pages are
	rows  []row
}

const pageRows = 64

// find returns the page that r belongs in, and the position of that page's first row >= r. The set must have a page.
func (s *rowSet) find(r row) (p, i int, found bool) {
	p = sort.Search(len(s.pages), func(p int) bool { return compareRows(s.pages[p].floor, r) > 0 }) - 1
	i, found = slices.BinarySearchFunc(s.pages[p].rows, r, compareRows)
	return p, i, found
}

// insert adds a row that is not in the set.
func (s *rowSet) insert(r row) {
	if s.pages == nil {
		s.pages = []page{{}}
	}
	p, i, _ := s.find(r)
	if rows := s.pages[p].rows; len(rows) == pageRows {
		kept := pageRows / 2
		if p == len(s.pages)-1 && i == pageRows { // due times mostly ascend, so this page will get no more rows
			kept = pageRows - 1
		}
		s.pages[p].rows = rows[:kept]
		s.pages = slices.Insert(s.pages, p+1, page{floor: rows[kept], rows: append(make([]row, 0, pageRows), rows[kept:]...)})
		p, i, _ = s.find(r)
	}
	s.pages[p].rows = slices.Insert(s.pages[p].rows, i, r)
}

// remove deletes a row that was inserted before.
func (s *rowSet) remove(r row) {
	p, i, found := s.find(r)
	if !found {
		return
	}
	s.pages[p].rows = slices.Delete(s.pages[p].rows, i, i+1)
	s.mergeSmallPages(p)
	s.mergeSmallPages(p - 1)
}

// mergeSmallPages merges pages p and p+1 if the result is at most half full.
func (s *rowSet) mergeSmallPages(p int) {
	if p < 0 || p+1 >= len(s.pages) || len(s.pages[p].rows)+len(s.pages[p+1].rows) > pageRows/2 {
		return
	}
	s.pages[p].rows = append(s.pages[p].rows, s.pages[p+1].rows...)
	s.pages = slices.Delete(s.pages, p+1, p+2)
}

// ascend calls f for each row >= first, in order, until f returns false.
func (s *rowSet) ascend(first row, f func(*row) bool) {
	if s.pages == nil {
		return
	}
	for p, i, _ := s.find(first); p < len(s.pages); p, i = p+1, 0 {
		for rows := s.pages[p].rows; i < len(rows); i++ {
			if !f(&rows[i]) {
				return
			}
		}
	}
}
