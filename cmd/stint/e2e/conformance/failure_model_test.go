//go:build (integration || packages) && unix && !race

package conformance

import (
	"cmp"
	"slices"
)

// This file is a model of the failure rule in docs/reference/failure-rule.md. It shares no code with the server or a client.

// outcome is what a caller sees of one request.
type outcome string

const (
	passed       outcome = "pass"
	denied       outcome = "deny"    // by a counter or a local share: 429
	deniedClosed outcome = "closed"  // by a failure mode: 503
	failed       outcome = "error"   // it does not say that something may be charged
	failedOOM    outcome = "OOM"     // only where the protocol has that code
	failedUnsure outcome = "unknown" // INDETERMINATE, or the code outcome_unknown
)

type failure int

const (
	fullMemory failure = iota
	noQuorum
	lostReply
	lostShard
)

// behaviour is how a front end differs from the plain rule, which is that of the gateways.
type behaviour struct {
	atomic      bool // LIMITALL: OOM and CLUSTERDOWN charge no counter, and a lost reply is always an error
	resp        bool // the errors are those of RESP, and no failure mode allows after a lost reply
	tellsUnsure bool // an error says whether something may be charged
	failsOpen   bool // the request runs after an error
	byPolicy    bool // it knows the policies, and fails open unless one of them is closed or local
	cancels     bool // a request that does not run is cancelled by its ID
}

// modelLimit is one of the two limits of a request.
type modelLimit struct {
	fail     string // the policy's FAIL, or ""
	affected bool   // by the failure: its key is new, or its reply or its store is lost
	size     int
	charged  int // in the store
	shared   int // in the local share
}

// model is the state of one cell.
type model struct {
	behaviour
	failure    failure
	serverFail string // --fail
	oneSlot    bool   // the keys have the same hash tag
	limits     [2]modelLimit
}

// closesInClient reports whether middleware that knows these policies responds with 503 when it gets no decision.
func closesInClient(fails pair, serverFail string) bool {
	return slices.ContainsFunc(fails[:], func(fail string) bool {
		mode := cmp.Or(fail, serverFail)
		return mode == "closed" || mode == "local"
	})
}

// modeOf returns the failure mode that answers a limit, or "" if its counter does.
func (m *model) modeOf(l *modelLimit) string {
	mode := cmp.Or(l.fail, m.serverFail)
	switch {
	case !l.affected:
		return ""
	case m.atomic && m.failure == fullMemory && l.fail == "":
		return "error"
	case mode == "local" && (m.failure == fullMemory || m.failure == lostReply):
		return "closed"
	}
	return mode
}

// request returns the outcome of the next request, and charges it.
func (m *model) request() outcome {
	var modes []string
	spent := false
	for i := range m.limits {
		l := &m.limits[i]
		mode := m.modeOf(l)
		modes = append(modes, mode)
		spent = spent || (mode == "" && l.charged >= l.size) || (mode == "local" && l.shared >= l.size/shares)
	}
	closed, fails := slices.Contains(modes, "closed"), slices.Contains(modes, "error")
	switch {
	case m.failure == lostReply:
		return m.requestWithLostReply(closed, fails)
	case closed:
		return deniedClosed
	case spent:
		return denied
	case !fails:
		m.charge(modes, true, true)
		return passed
	}
	if m.atomic {
		m.charge(modes, false, m.failure == noQuorum || m.oneSlot)
	} else {
		m.charge(modes, !m.cancels || m.failsOpen, true) // no cancellation reaches a share
	}
	return m.fail(!m.atomic && slices.Contains(modes, ""))
}

// requestWithLostReply: the store decides each request exactly once, however often it is sent, and nobody learns how.
func (m *model) requestWithLostReply(closed, fails bool) (o outcome) {
	switch {
	case m.atomic:
		o = m.fail(true)
	case closed:
		o = deniedClosed
	case fails || m.resp:
		o = m.fail(true)
	default:
		o = passed
	}
	fits := m.limits[0].charged < m.limits[0].size && m.limits[1].charged < m.limits[1].size
	cancelled := m.cancels && o != passed
	if fits && !cancelled {
		m.limits[0].charged++
		m.limits[1].charged++
	}
	return o
}

func (m *model) charge(modes []string, counters, localShares bool) {
	for i, mode := range modes {
		if mode == "" && counters {
			m.limits[i].charged++
		}
		if mode == "local" && localShares {
			m.limits[i].shared++
		}
	}
}

// fail returns what the caller sees of an error.
func (m *model) fail(mayBeCharged bool) outcome {
	switch {
	case m.failsOpen:
		return passed
	case m.tellsUnsure && m.resp && m.failure == fullMemory:
		return failedOOM
	case m.tellsUnsure && mayBeCharged:
		return failedUnsure
	}
	return failed
}
