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
	// costReportWindow is for how long after a check with 0 hits a cost is taken for the report of its work.
	costReportWindow = time.Hour
	// maxListedNames is how many descriptors DescribeDroppedCosts names.
	maxListedNames = 5
)

// EnvoyRules are the rules for Envoy that are in use.
type EnvoyRules interface {
	// EachUnforced calls visit for each descriptor that has a policy and lacks force.
	EachUnforced(visit func(descriptor string))
}

// droppedCostDetector finds the descriptors for which Envoy reports costs after the work, and that lack force. No single call
// shows that, because a report looks like a check. But a gateway that reports costs checks with 0 hits before the work.
//
// It has an entry for each descriptor of the files that was noted in the last costReportWindow, and none for callers' values.
type droppedCostDetector struct {
	mu           sync.Mutex
	rules        EnvoyRules
	byDescriptor map[string]*descriptorCalls // by the Match of the descriptor, which an edit of the file keeps
	pruneAt      int                         // the size of the map
}

type descriptorCalls struct {
	checked, denied time.Time // the last check with 0 hits, and the last cost that did not fit
	logArgs         []any     // made once, so that a call allocates nothing
}

// NoteZeroHits records that a descriptor of rules without force was checked with 0 hits.
func (e *WiringErrors) NoteZeroHits(rules EnvoyRules, descriptor string) {
	d, now := &e.dropped, time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.getOrCreateEntry(rules, descriptor, now).checked = now
}

// NoteDeniedCost records that a cost for such a descriptor was not charged, and reports it if its work was probably done.
func (e *WiringErrors) NoteDeniedCost(log *slog.Logger, rules EnvoyRules, descriptor string) {
	d, now := &e.dropped, time.Now()
	d.mu.Lock()
	calls := d.getOrCreateEntry(rules, descriptor, now)
	calls.denied = now
	dropped := calls.hasRecentlyDroppedCost(now)
	d.mu.Unlock()
	if dropped {
		e.Report(log, WiringEnvoyDroppedCost, calls.logArgs...)
	}
}

func (c *descriptorCalls) hasRecentlyDroppedCost(now time.Time) bool {
	return now.Sub(c.checked) <= costReportWindow && now.Sub(c.denied) <= problemTTL
}

// getOrCreateEntry returns the entry of a descriptor, which may be new.
func (d *droppedCostDetector) getOrCreateEntry(rules EnvoyRules, descriptor string, now time.Time) *descriptorCalls {
	d.rules = rules
	if calls := d.byDescriptor[descriptor]; calls != nil {
		return calls
	}
	if d.byDescriptor == nil {
		d.byDescriptor = map[string]*descriptorCalls{}
	}
	if len(d.byDescriptor) >= d.pruneAt { // edits leave the entries of removed descriptors behind
		maps.DeleteFunc(d.byDescriptor, func(_ string, c *descriptorCalls) bool {
			return now.Sub(c.checked) > costReportWindow && now.Sub(c.denied) > problemTTL
		})
		d.pruneAt = 2 * len(d.byDescriptor)
	}
	calls := &descriptorCalls{logArgs: []any{"descriptor", descriptor}}
	d.byDescriptor[descriptor] = calls
	return calls
}

// DescribeDroppedCosts names the descriptors that have recently dropped a cost and still lack force, in one line, or
// returns "".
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
