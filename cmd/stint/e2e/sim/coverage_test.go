//go:build unix

package sim

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/harness"
)

// coverage counts what the seeds have seen. Invariants hold trivially if, say, no key ever reaches its limit.
type coverage map[string]int

func (c coverage) add(h *history) {
	c["seeds"]++
	c[deniedAlone] += int(h.staleDenials)
	for _, what := range h.billingEvents {
		c[what]++
	}
	for _, r := range h.revisions {
		c["revision by "+r.Source]++
	}
	for k, requests := range h.requests {
		for _, r := range requests {
			switch {
			case r.err != nil:
				c["error, "+r.effect.String()]++
			case r.row(k).failed():
				c["mode "+r.row(k).reason]++
			case r.row(k).reason == "blocked" && k.rule() == site.name:
				c["blocked under a renamed policy"]++
			case r.row(k).reason == "blocked":
				c["blocked"]++
			case r.fromLoan:
				c["from a loan"]++
			case !r.allowed:
				c["denied"]++
			default:
				c["allowed by "+r.via.name]++
			}
		}
	}
}

func (c coverage) missing() []string {
	want := []string{
		"error, " + harness.NotApplied.String(), "error, " + harness.Unknown.String(),
		"mode open", "mode closed", "mode local", "blocked", "from a loan", "denied",
		"revision by files", "revision by apply", "revision by rollback", "blocked under a renamed policy",
	}
	want = append(want, repeatAfterFault, lostAppend, deniedAlone)
	for _, via := range billingFrontEnds {
		want = append(want, "settled by "+via.name)
	}
	for _, via := range slices.Concat(wireFrontEnds, goFrontEnds) {
		want = append(want, "allowed by "+via.name)
	}
	want = slices.DeleteFunc(want, func(what string) bool { return c[what] > 0 })
	if len(want) == 0 {
		return nil
	}
	return want
}

func (c coverage) String() string {
	var counts []string
	for _, what := range slices.Sorted(maps.Keys(c)) {
		counts = append(counts, fmt.Sprint(what, ": ", c[what]))
	}
	return strings.Join(counts, "; ")
}
