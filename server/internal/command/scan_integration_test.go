//go:build integration && !race

package command

import (
	"fmt"
	"strings"
	"testing"
)

// The count is a hint: one SCAN compares so much and no more, and goes on at
// its cursor.
func TestScanOfMuchWorkEndsEarlyAndGoesOn(t *testing.T) {
	s := newScanner(t)
	const n = 20
	for i := range n {
		s.take(strings.Repeat("a", 4000) + fmt.Sprint(i))
	}
	match := strings.Repeat("a", 2500) + "b"
	s.take(match)
	keys, calls := s.walk("MATCH", worst, "COUNT", "1000000")
	if len(keys) != 1 || keys[match] != 1 {
		t.Errorf("%d keys match, want 1", len(keys))
	}
	if calls < n/4 {
		t.Errorf("%d keys of the worst kind are compared in %d calls", n, calls)
	}
}

// A SCAN that finds nothing works as little as one that finds much.
func TestScanPastManyKeysEndsEarly(t *testing.T) {
	s := newScanner(t)
	const most = maxScanWork / scanKeyWork
	for i := range most + 10_000 {
		s.take(fmt.Sprint("k:", i))
	}
	if cursor, keys := s.scan("0", "TYPE", "leak", "COUNT", "10000000"); cursor == "0" || len(keys) != 0 {
		t.Errorf("%d keys are looked at in one call, cursor %s", most+10_000, cursor)
	}
	if _, keys := s.scan("0", "COUNT", "10000000"); len(keys) == 0 || len(keys) > 200_000 {
		t.Errorf("%d keys in one reply", len(keys))
	}
	if keys, calls := s.walk("MATCH", "k:77777", "COUNT", "10000000"); len(keys) != 1 || calls > 40 {
		t.Errorf("%d keys match, in %d calls", len(keys), calls)
	}
}
