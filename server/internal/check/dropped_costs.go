package check

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// costReportWindow is how long a check with 0 hits is remembered. During that time, a call with a cost is
	// assumed to report completed work.
	costReportWindow = time.Hour
	// maxListedNames is the maximum number of descriptors or unknown policies listed in a diagnostic.
	maxListedNames = 5
)

// EnvoyRules gives access to the active Envoy rules.
type EnvoyRules interface {
	// EachUnforced calls visit for each descriptor that has a policy but lacks "force: true".
	EachUnforced(visit func(descriptor string))
}

// droppedCostDetector finds descriptors that lack "force: true" although Envoy reports their costs after the work
// is done. A single call does not reveal this, because a cost report looks like a check. The detector relies on
// such gateways sending a check with 0 hits before the work.
//
// There is at most one entry per descriptor in the rules, whatever values callers send. Stale entries are pruned as
// the map grows.
type droppedCostDetector struct {
	mu           sync.Mutex
	rules        EnvoyRules
	byDescriptor map[string]*descriptorCalls // keyed by the descriptor's Match, which is stable across edits
	pruneAt      int                         // map size that triggers the next pruning
}

type descriptorCalls struct {
	lastZeroHits, lastDenied time.Time // times of the last check with 0 hits and of the last denied cost
	logArgs                  []any     // built once, to avoid an allocation per call
}

// NoteZeroHits records a check with 0 hits on a descriptor that lacks "force: true".
func (e *WiringErrors) NoteZeroHits(rules EnvoyRules, descriptor string) {
	d, now := &e.dropped, time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.getOrCreateEntry(rules, descriptor, now).lastZeroHits = now
}

// NoteDeniedCost records that a cost was denied, and so not charged, on a descriptor that lacks "force: true". It
// reports a misconfiguration if an earlier check with 0 hits suggests that the work was already done.
func (e *WiringErrors) NoteDeniedCost(log *slog.Logger, rules EnvoyRules, descriptor string) {
	d, now := &e.dropped, time.Now()
	d.mu.Lock()
	calls := d.getOrCreateEntry(rules, descriptor, now)
	calls.lastDenied = now
	dropped := calls.hasRecentlyDroppedCost(now)
	d.mu.Unlock()
	if dropped {
		e.Report(log, WiringEnvoyDroppedCost, calls.logArgs...)
	}
}

func (c *descriptorCalls) hasRecentlyDroppedCost(now time.Time) bool {
	return now.Sub(c.lastZeroHits) <= costReportWindow && now.Sub(c.lastDenied) <= problemTTL
}

func (d *droppedCostDetector) getOrCreateEntry(rules EnvoyRules, descriptor string, now time.Time) *descriptorCalls {
	d.rules = rules
	if calls := d.byDescriptor[descriptor]; calls != nil {
		return calls
	}
	if d.byDescriptor == nil {
		d.byDescriptor = map[string]*descriptorCalls{}
	}
	if len(d.byDescriptor) >= d.pruneAt { // prune stale entries, such as those of descriptors that were removed from the rules
		maps.DeleteFunc(d.byDescriptor, func(_ string, c *descriptorCalls) bool {
			return now.Sub(c.lastZeroHits) > costReportWindow && now.Sub(c.lastDenied) > problemTTL
		})
		d.pruneAt = 2 * len(d.byDescriptor)
	}
	calls := &descriptorCalls{logArgs: []any{"descriptor", descriptor}}
	d.byDescriptor[descriptor] = calls
	return calls
}

// DescribeDroppedCosts returns a one-line list of the descriptors that recently left a cost uncharged and still
// lack "force: true", or "" if there are none.
func (e *WiringErrors) DescribeDroppedCosts() string {
	d, now := &e.dropped, time.Now()
	recent := map[string]bool{}
	d.mu.Lock()
	rules := d.rules
	for descriptor, calls := range d.byDescriptor {
		if calls.hasRecentlyDroppedCost(now) {
			recent[descriptor] = true
		}
	}
	d.mu.Unlock()
	if len(recent) == 0 {
		return ""
	}
	var names []string
	rules.EachUnforced(func(descriptor string) {
		if recent[descriptor] {
			names = append(names, strconv.Quote(descriptor))
		}
	})
	slices.Sort(names)
	if len(names) > maxListedNames {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxListedNames], ", "), len(names)-maxListedNames)
	}
	return strings.Join(names, ", ")
}
