package engine

import (
	"runtime"
	"testing"
)

func TestAFloodNeitherLengthensATakeNorLosesCount(t *testing.T) {
	const events = 200_000
	n := newNotes(2)
	go func() {
		for range events {
			n.Add(0, nil, "", 0, 0)
		}
	}()
	for seen := int64(0); seen != events; runtime.Gosched() {
		taken, more := n.Take()
		seen += int64(len(taken)) + more
		if len(taken) > 2 || seen > events {
			t.Fatalf("%d notes at once, %d events in all", len(taken), seen)
		}
	}
}
