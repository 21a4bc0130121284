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
	// longestWork is for how long after a check with 0 hits a cost is taken for the report of its work.
	longestWork = time.Hour
	// maxNamed is how many descriptors DescribeDroppedCosts names.
	maxNamed = 5
)

// EnvoyRules are the rules for Envoy that are in use.
type EnvoyRules interface {
	// EachUnforced calls visit for each descriptor that has a policy and lacks force.
	EachUnforced(visit func(descriptor string))
}

// droppedCosts finds the descriptors for which Envoy reports costs after the work, and that lack force. No single call
// shows that, because a report looks like a check. But a gateway that reports costs checks with 0 hits before the work.
//
// It has an entry for each descriptor of the files that was noted in the last longestWork, and none for callers' values.
type droppedCosts struct {
	mu      sync.Mutex
	rules   EnvoyRules
	of      map[string]*descriptorCalls // by the Match of the descriptor, which an edit of the file keeps
	pruneAt int                         // the size of the map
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
	d.findCalls(rules, descriptor, now).checked = now
}

// NoteDeniedCost records that a cost for such a descriptor was not charged, and reports it if its work was probably done.
func (e *WiringErrors) NoteDeniedCost(log *slog.Logger, rules EnvoyRules, descriptor string) {
	d, now := &e.dropped, time.Now()
	d.mu.Lock()
	calls := d.findCalls(rules, descriptor, now)
	calls.denied = now
	dropped := calls.dropsCosts(now)
	d.mu.Unlock()
	if dropped {
		e.Report(log, WiringEnvoyDroppedCost, calls.logArgs...)
	}
}

func (c *descriptorCalls) dropsCosts(now time.Time) bool {
	return now.Sub(c.checked) <= longestWork && now.Sub(c.denied) <= noticeFor
}

// findCalls returns the entry of a descriptor, which may be new.
func (d *droppedCosts) findCalls(rules EnvoyRules, descriptor string, now time.Time) *descriptorCalls {
	d.rules = rules
	if calls := d.of[descriptor]; calls != nil {
		return calls
	}
	if d.of == nil {
		d.of = map[string]*descriptorCalls{}
	}
	if len(d.of) >= d.pruneAt { // edits leave the entries of removed descriptors behind
		maps.DeleteFunc(d.of, func(_ string, c *descriptorCalls) bool {
			return now.Sub(c.checked) > longestWork && now.Sub(c.denied) > noticeFor
		})
		d.pruneAt = 2 * len(d.of)
	}
	calls := &descriptorCalls{logArgs: []any{"descriptor", descriptor}}
	d.of[descriptor] = calls
	return calls
}

// DescribeDroppedCosts names the descriptors that have recently dropped a cost and still lack force, in one line, or
// returns "".
func (e *WiringErrors) DescribeDroppedCosts() string {
	d, now := &e.dropped, time.Now()
	recent := map[string]bool{}
	d.mu.Lock()
	rules := d.rules
	for descriptor, calls := range d.of {
		if calls.dropsCosts(now) {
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
	if len(names) > maxNamed {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamed], ", "), len(names)-maxNamed)
	}
	return strings.Join(names, ", ")
}
