//go:build integration && !race

package control

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/internal/revision"
	"github.com/stint-dev/stint/server/rules"
)

func TestDifferencesThatCannotFitAreRejected(t *testing.T) {
	s := newSingle(t)
	// Each pattern that moves ahead of another takes some of its requests, so 200 descriptors make 10,000 changes.
	var lists [2]string
	for i := range 100 {
		lists[0] += fmt.Sprintf("- {key: k, value: '%0500d*', rate_limit: {unit: day, requests_per_unit: 1}}\n", i)
		lists[1] += fmt.Sprintf("- {key: k, value: '*%02d', rate_limit: {unit: day, requests_per_unit: 2, name: n%0500d}}\n", i, i)
	}
	const head = "domain: d\ndescriptors:\n"
	s.makes(files(head+lists[0]+lists[1]), 1, "")
	setMemoryLimit(t, 1<<30)
	setMemoryLimit(t, 1<<30-memlimit.Free()+16<<20)
	_, err := s.Change(t.Context(), files(head+lists[1]+lists[0]))
	if !hasCode(err, Invalid) || !strings.Contains(err.Error(), "too many differences to list") {
		t.Errorf("%.200v", err)
	}
}

func TestStoredRevisionLoadsWithoutMemory(t *testing.T) {
	s := newSingle(t)
	s.makes(files(dense(notSmall)), 1, "")
	setMemoryLimit(t, 16<<20)
	log := slog.New(slog.DiscardHandler)
	restarted := new(rules.Catalog)
	restarted.Requests, _ = rules.OpenRequests("", log)
	restarted.Envoy, _ = rules.OpenEnvoy("", log)
	restarted.Follow(s.o.View)
	if !restarted.Envoy.Rules().Has([]byte("large")) {
		t.Errorf("the stored rules are not in use: %v", restarted.Trouble())
	}
}

func TestRollbackMayTakeAllFreeMemory(t *testing.T) {
	s := newSingle(t)
	s.makes(files(dense(notSmall)), 1, "")
	s.makes(files("domain: small\ndescriptors: []\n"), 2, "")
	rollback := Change{Rollback: true, Confirmed: true}
	setMemoryLimit(t, 1<<30)
	used := 1<<30 - memlimit.Free()
	setMemoryLimit(t, used+8<<20)
	if _, err := s.Change(t.Context(), rollback); !hasCode(err, Invalid) || !strings.Contains(err.Error(), "raise the memory cap") {
		t.Fatalf("a rollback that cannot fit: %v", err)
	}
	setMemoryLimit(t, used+26<<20)
	if _, err := s.Change(t.Context(), files(dense(notSmall))); !hasCode(err, Invalid) {
		t.Fatalf("the same text as a new file: %v", err)
	}
	s.makes(rollback, 3, "")
	if !s.o.Rules.InUse(revision.EnvoyRules).Envoy.Has([]byte("large")) {
		t.Errorf("the stored rules are not in use: %v", s.o.Rules.Trouble())
	}
}
